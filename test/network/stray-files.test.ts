/** Files that programs regenerate do not disturb. The user is told what dfs did by itself, and can undo merges and resolutions. */
import test from 'brittle'
import { MergeAlerts } from '../../lib/alerts/merge-alerts.js'
import type { Alert } from '../../lib/alerts/alert.js'
import type { Drive } from '../../lib/drive.js'
import { longTest } from '../helpers/long-test.js'
import { expectFiles, filesOf, pair, saveByRename, trash } from '../helpers/two-offline.js'
import { until } from '../helpers/until.js'

const REPOSITORY = ['.git/HEAD', '.git/index', '.git/objects/1', '.git/refs/heads/main', 'code']
const filesAt = (paths: string[]): Record<string, string> => Object.fromEntries(paths.map((path) => [path, 'old']))

async function put({ fs }: Drive, text: string, ...paths: string[]): Promise<void> {
  for (const path of paths) {
    await fs.mkdir(path.replace(/[^/]+$/, ''), { recursive: true })
    await fs.writeFile(path, text)
  }
}

test('files that programs regenerate bring no folder back, and leave no conflict', async (t) => {
  const deleted = ['/photos', '/script', '/repo', '/looked', '/work', '/anew', '/own']
  const files = ['/photos/2024/a', '/script/a.py', '/work/sub/a', '/anew/a', '/own/a', '/can/a', '/both/.directory']
  const group = await pair(
    t,
    filesAt([...files, ...REPOSITORY.flatMap((path) => [`/repo/${path}`, `/looked/${path}`])]),
  )
  await group.write(
    async (desk) => {
      for (const path of deleted) await desk.rm(path, { recursive: true })
      await desk.mkdir('/anew')
      await trash(desk, 'can')
      await put(desk, 'desk', '/both/.directory', '/both/__pycache__/a.pyc')
    },
    async (laptop) => {
      await put(laptop, 'laptop', '/photos/2024/.DS_Store', '/script/__pycache__/a.pyc', '/can/.directory')
      await put(laptop, 'laptop', '/work/sub/.directory', '/work/letter', '/anew/.directory', '/own/__pycache__/notes')
      await put(laptop, 'laptop', '/both/.directory', '/both/__pycache__/a.pyc', '/repo/.git/index.lock')
      await put(laptop, '', '/looked/.git/index.lock')
      await laptop.rm('/looked/.git/index.lock')
      await laptop.rename('/repo/.git/index.lock', '/repo/.git/index')
    },
  )
  const pathsOf = async (drive: Drive) => (await filesOf(drive)).map((file) => file.split('=')[0]).join(' ')
  const left = [
    ...['/.Trash-1000/files/can/.directory', '/.Trash-1000/files/can/a', '/.Trash-1000/info/can.trashinfo'],
    ...['/anew/.directory', '/both/.directory', '/both/__pycache__/a.pyc', '/own/__pycache__/notes', '/work/letter'],
  ]
  await group.restsIn('only work is left', async (drive) => (await pathsOf(drive)) === left.join(' '))
  for (const drive of group.drives) {
    t.alike((await drive.fs.readdir('/')).sort(), ['.Trash-1000', 'anew', 'both', 'own', 'work'])
    t.alike([await drive.fs.readdir('/work'), await drive.conflicts()], [['letter'], []])
  }
  await group.drives[0].undelete('/photos/2024/.DS_Store')
  t.is(await group.drives[0].fs.readFile('/photos/2024/.DS_Store', 'utf8'), 'laptop', 'the history has them')
})

test('a summary says what dfs did, and undoing its lines is final on all devices', async (t) => {
  const group = await pair(t, filesAt(['/in/a', '/in/b', '/out/x', '/book/outline', '/old/a']))
  const [desk, laptop] = group.drives
  await group.settled()
  t.alike(await desk.mergeSummaries(), [], 'it is silent if dfs did nothing')
  await group.write(
    async () => {
      for (const name of ['a', 'b']) await desk.rename(`/in/${name}`, `/out/${name}`)
      await trash(desk, 'book')
      await desk.rm('/old', { recursive: true })
    },
    async () => {
      for (const name of ['a', 'b']) await saveByRename(laptop, `/in/${name}`, 'saved')
      await put(laptop, 'work', '/book/chapter', '/old/.directory')
    },
  )
  await expectFiles(t, group, ['/book/chapter=work', '/book/outline=old', '/out/a=saved', '/out/b=saved', '/out/x=old'])
  for (const drive of group.drives) {
    const [{ lines }, ...others] = await drive.mergeSummaries()
    t.alike(
      [
        others,
        ...lines.map(
          ({ text, items }) =>
            `${text}: ${items
              .map(({ path }) => path)
              .sort()
              .join(' ')}`,
        ),
      ],
      [[], '2 edits followed their files: /out/a /out/b', '1 item came back: /book', '1 folder stayed deleted: /old'],
    )
  }
  for (const { id } of (await laptop.mergeSummaries())[0].lines) t.alike((await laptop.undoChange(id!)).keptItems, [])
  await expectFiles(t, group, [
    '/.Trash-1000/files/book/chapter=work',
    '/.Trash-1000/files/book/outline=old',
    '/.Trash-1000/info/book.trashinfo=[Trash Info]\nPath=elsewhere\n',
    ...['/in/a=saved', '/in/b=saved', '/old/.directory=work', '/out/a=old', '/out/b=old', '/out/x=old'],
  ])
})

longTest('the summary names a repository that came back, and stays the same after later changes', async (t) => {
  const group = await pair(t, filesAt(['/a', ...REPOSITORY.map((path) => `/repo/${path}`)]))
  const [desk] = group.drives
  await group.write(
    () => desk.rm('/repo', { recursive: true }).then(() => desk.rename('/a', '/b')),
    (laptop) => put(laptop, 'work', '/repo/new').then(() => saveByRename(laptop, '/a', 'saved')),
  )
  await group.restsIn('all is back', async (drive) => (await filesOf(drive)).length === REPOSITORY.length + 2)
  const linesOf = async () =>
    (await desk.mergeSummaries())[0].lines.map(({ text, items, id }) => [text, String(items[0].path), id !== null])
  const lines = [
    ['1 edit followed its file', '/b', true],
    ['1 repository came back', '/repo', false],
  ]
  t.alike(await linesOf(), lines)
  for (let n = 0; n < 600; n++) await put(desk, 'other', `/other/${n}`)
  await desk.undoChange((await desk.mergeSummaries())[0].lines[0].id!)
  await group.settled()
  t.alike(await linesOf(), lines)
})

longTest('a meeting has one alert, which names no file', async (t) => {
  const group = await pair(t, filesAt(['/book/outline']))
  const [desk] = group.drives
  const sent: Alert[] = []
  let looks = 0
  const alerts = new MergeAlerts(desk, (find) => void find().then((found) => (sent.push(...found), looks++)))
  t.teardown(() => alerts.close())
  desk.offlineWork.tidied.on(() => alerts.tidied())
  desk.inbox.applied.on((arrived) => alerts.received(arrived))
  await group.write(
    () => trash(desk, 'book'),
    (laptop) => put(laptop, 'work', '/book/chapter'),
  )
  await until('the alert is sent', () => looks === 1)
  alerts.tidied()
  await until('it has looked again', () => looks === 2)
  t.alike(
    sent.map(({ title, text }) => `${title}: ${text}`),
    ['While you were away: 1 item came back.'],
  )
})

longTest('undoing a resolution gives the conflict back as it was, on all devices', async (t) => {
  const ways = ['mine', 'theirs', 'both', 'merge'] as const
  const group = await pair(t, Object.fromEntries(ways.map((way) => [`/${way}/plan`, 'a\nb\nc\n'])))
  const [desk] = group.drives
  const paths = ways.map((way) => `/${way}/plan`)
  await group.write(
    () => put(desk, 'desk\nb\nc\n', ...paths),
    (laptop) => put(laptop, 'a\nb\nlaptop\n', ...paths),
  )
  await group.settled()
  const stateOf = async (drive: Drive) => [await drive.conflicts(), await filesOf(drive)]
  const before = await Promise.all(group.drives.map(stateOf))
  for (const way of ways) {
    const path = `/${way}/plan`
    const preview = await desk.previewMerge(path)
    for (let round = 0; round < 2; round++) {
      const { mark } = await desk.changeSince()
      await (way === 'merge' ? desk.mergeConflict(path, { token: preview.token }) : desk.resolveConflict(path, way))
      if (way === 'mine' || way === 'theirs') t.is(await desk.fs.readFile(path, 'utf8'), preview[way])
      t.alike((await desk.undoChange((await desk.changeSince(mark)).id!)).keptItems, [])
      t.alike(await desk.previewMerge(path), preview, way)
    }
  }
  await group.settled()
  t.alike(await Promise.all(group.drives.map(stateOf)), before)
})
