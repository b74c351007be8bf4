/** The tasks of `npm run bench -- far`. Each has content of its own, so that none finds what another has fetched. */
import { randomBytes } from 'node:crypto'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { must } from '../helpers/run.js'
import { random } from '../helpers/tree.js'

const MB = 1_000_000
const SOURCE_FILES = 562
const SOURCE_FOLDERS = 40

export interface Task {
  title: string
  /** Creates the task's content in an empty folder. */
  fill(dir: string): void | Promise<void>
  /**
   * Runs in bash, in that folder as the far device sees it. `$OUT` is an empty local folder, `$DFS` the command of the
   * far device, and `$TASK` the folder's path in the drive.
   */
  script: string
  /** It uses the API or a gateway, which sshfs lacks. */
  isDfsOnly?: boolean
}

export const TASKS: Record<string, Task> = {
  small: {
    title: 'one small file',
    fill: (dir) => writeSources(dir),
    script: 'cat file-0.ts',
  },
  grep: {
    title: '`grep -r` in 562 source files, 12 MB',
    fill: (dir) => writeSources(dir),
    script: 'grep -rc needle . || test $? = 1',
  },
  heads: {
    title: 'first 64 KiB of 40 photos of 2 MB',
    fill: (dir) => {
      for (let i = 0; i < 40; i++) writeFileSync(join(dir, `IMG_${1000 + i}.jpg`), randomBytes(2 * MB))
    },
    script: 'head -qc 65536 *.jpg',
  },
  jumps: {
    title: '20 jumps in a film, 1 MB each',
    fill: (dir) => writeFileSync(join(dir, 'film'), randomBytes(200 * MB)),
    script: 'for i in {1..20}; do dd if=film bs=1MB skip=$((i * 73 % 199)) count=1 status=none; done',
  },
  film: {
    title: 'a film of 200 MB',
    fill: (dir) => writeFileSync(join(dir, 'film'), randomBytes(200 * MB)),
    script: 'cat film',
  },
  cp: {
    title: '`cp -r` of the source files',
    fill: (dir) => writeSources(dir),
    script: 'cp -r . "$OUT"',
  },
  tar: {
    title: '`tar c` of the source files',
    fill: (dir) => writeSources(dir),
    script: 'tar cf "$OUT/all.tar" .',
  },
  status: {
    title: 'first `git status` in the source files',
    fill: (dir) => writeRepository(dir),
    script: 'git --no-optional-locks status --short',
  },
  checkout: {
    title: '`git checkout` of them from a pack of 7 MB',
    fill: (dir) => writeRepository(dir),
    script: 'GIT_INDEX_FILE="$OUT/.index" git --work-tree="$OUT" checkout -q HEAD -- .',
  },
  python: {
    title: 'Python imports from its standard library',
    fill: async (dir) => {
      const library = (await must('python3', ['-c', 'import os; print(os.path.dirname(os.__file__))'])).trim()
      const isLeftOut = (path: string): boolean =>
        /^(test|site-packages|config-.*|.*\.opt-\d\.pyc)$/.test(basename(path))
      cpSync(library, dir, { recursive: true, dereference: true, filter: (path) => !isLeftOut(path) })
      await must('python3', ['-m', 'compileall', '-qq', '-x', 'lib2to3', dir])
    },
    script: 'PYTHONPATH=. python3 -B -c "import argparse, asyncio, email.mime.text, http.server, json, unittest"',
  },
  node: {
    title: 'Node starts npm',
    fill: async (dir) => {
      const program = (await must('sh', ['-c', 'readlink -f "$(command -v npm)"'])).trim()
      cpSync(dirname(dirname(program)), dir, { recursive: true, dereference: true })
    },
    script: 'node bin/npm-cli.js ls --offline --no-update-notifier --prefix "$OUT" --cache "$OUT"',
  },
  get: {
    title: '`dfs get -r` of the source files',
    fill: (dir) => writeSources(dir),
    script: 'cd / && $DFS get -r "$TASK" "$OUT"',
    isDfsOnly: true,
  },
  zip: {
    title: 'the source files as a zip archive over HTTP',
    fill: (dir) => writeSources(dir),
    script: 'curl -sSf -H "Authorization: Bearer $TOKEN" "$URL/archive?path=$TASK"',
    isDfsOnly: true,
  },
}

/** Text files with log-normal sizes, as in real source trees, in folders up to several levels deep. */
function writeSources(dir: string): void {
  const rand = random(1)
  const folders = [dir]
  while (folders.length < SOURCE_FOLDERS) {
    folders.push(join(folders[Math.floor(rand() ** 2 * folders.length)], `folder-${folders.length}`))
    mkdirSync(folders.at(-1)!)
  }
  const normal = (): number => Math.sqrt(-2 * Math.log(1 - rand())) * Math.cos(2 * Math.PI * rand())
  const weights = Array.from({ length: SOURCE_FILES }, () => Math.exp(1.2 * normal()))
  const total = weights.reduce((sum, weight) => sum + weight)
  weights.forEach((weight, i) => {
    const folder = i === 0 ? dir : folders[Math.floor(rand() * folders.length)]
    const text = randomBytes(Math.ceil(((weight / total) * 12 * MB) / 2)).toString('hex')
    writeFileSync(join(folder, `file-${i}.ts`), text.replace(/(.{79})./g, '$1\n'))
  })
}

async function writeRepository(dir: string): Promise<void> {
  writeSources(dir)
  const git = (...args: string[]): Promise<string> =>
    must('git', ['-C', dir, '-c', 'user.name=bench', '-c', 'user.email=bench@example.com', ...args])
  await git('init', '-q')
  await git('add', '.')
  await git('commit', '-qm', 'sources')
  await git('gc', '-q')
}
