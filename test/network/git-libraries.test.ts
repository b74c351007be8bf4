/** A repository is treated the same whether a program renames its files, links them, or writes them in place. */
import test from 'brittle'
import { TOOLS } from '../helpers/git-libraries.js'
import { IS_LONG } from '../helpers/long.js'
import type { MountedDevice } from '../helpers/mounted-devices.js'
import { branches, git, repository } from '../helpers/repositories.js'
import { until } from '../helpers/until.js'

type Tool = keyof typeof TOOLS
interface Case {
  title: string
  /** The desktop's script comes first in the order. */
  scripts: [desk: string, lap: string]
  /** What `git status -s` prints afterwards. Without it, there must be a conflict branch. */
  status?: string
}

const REFRESH = 'touch -d "1 min ago" first; git status -s'

function casesOf(one: Tool, other: Tool): Case[] {
  const [commits, stages] = [TOOLS[one]('commit done'), TOOLS[other]('add draft')]
  return [
    { title: `${one} commits, ${other} stages`, scripts: [commits, stages], status: '?? draft' },
    { title: `${other} stages, ${one} commits`, scripts: [stages, commits], status: '?? draft' },
    { title: `${one} and ${other} commit`, scripts: [commits, TOOLS[other]('commit too')] },
  ]
}

const names = Object.keys(TOOLS) as Tool[]
const PAIRS: [Tool, Tool][] = IS_LONG
  ? names.flatMap((one) => names.map((other): [Tool, Tool] => [one, other]))
  : [
      ['libgit2', 'isomorphic'],
      ['isomorphic', 'isomorphic'],
    ]

for (const [one, other] of PAIRS) {
  for (const isPacked of IS_LONG ? [false, true] : [one === 'libgit2']) {
    test(`the index fits the branch, ${isPacked ? 'packed' : 'loose'}: ${one} and ${other}`, async (t) => {
      const cases = casesOf(one, other)
      cases.push({ title: `${one} stages, git looks`, scripts: [TOOLS[one]('add draft'), REFRESH], status: 'A  draft' })
      const copies = cases.map((_, n) => `cp -a . ../${n}`).join('; ')
      const { desk, lap, meet } = await repository(t, `${isPacked ? 'git pack-refs --all;' : ''} ${copies}`)
      for (const [i, device] of [desk, lap].entries()) {
        for (const [n, { scripts }] of cases.entries()) await git(device, scripts[i], `${n}`)
        await device.drive.sync()
        await device.drive.journal.entered()
      }
      await meet()
      for (const [n, { title, status }] of cases.entries()) {
        t.is(await git(lap, 'git status -s', `${n}`), status ?? '?? done', title)
        const expected = status ? 1 : 2
        t.is((await branches(desk, `${n}`)).length, expected, title)
      }
      t.is((await desk.drive.conflicts()).length, 1, 'only the conflict branch is listed')
    })
  }
}

test('the libraries add no conflict copy', async (t) => {
  const ignore = 'echo .env >.gitignore; git add .gitignore; git commit -qm ignore'
  const { desk, lap, meet } = await repository(t, ignore)
  await git(desk, 'echo desk >.env')
  await git(lap, 'echo lap >.env')
  await meet()
  t.is((await desk.drive.conflicts()).length, 1)
  for (const tool of ['libgit2', 'isomorphic'] as const)
    t.is(await git(desk, `${TOOLS[tool]('add-all')}; git ls-files`), '.gitignore\nfirst', tool)
})

test('a folder that a library checks out is shared, or the status names it', async (t) => {
  const side = 'git switch -qc side; mkdir dist; commit dist/main.js; git switch -q main'
  const { desk, lap, meet } = await repository(t, `mkdir build; commit build/ci.sh; ${side}; cp -a . ../other`)
  await meet()
  await desk.drive.addLocalPatterns(['build', 'dist'])
  await git(desk, `${TOOLS.libgit2('clone repo clone')}; git init -q new; mkdir new/build clone/dist`, '.')
  const locals = (await desk.drive.localFolders()).folders.map(({ path }) => path.toString())
  t.alike(locals.sort(), ['/clone/dist', '/new/build'])

  const warns = async ({ drive }: MountedDevice, path: string) =>
    (await drive.status()).warnings!.some((text) => text.startsWith('git tracks files in') && text.includes(path))
  await git(desk, TOOLS.libgit2('switch side'))
  await git(desk, TOOLS.isomorphic('switch side'), 'other')
  await meet()
  for (const device of [desk, lap])
    for (const path of ['/repo/dist', '/other/dist']) await until(`a warning about ${path}`, () => warns(device, path))
})
