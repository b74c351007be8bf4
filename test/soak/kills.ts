/**
 * npm run soak -- kills [--kills N] [--seed S]: kills a daemon under mv, git, vim, SQLite, LevelDB and random calls, none of
 * which syncs unless it wants to. Everything that they were told is done must be there afterwards, exactly once. The second
 * half runs with a second device that writes too. In every other round the mount is kept, and the programs go on
 * under the new daemon until they fail or are ended. LevelDB needs Debian's python3-plyvel.
 */
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { orElse } from '../../lib/util/processes.js'
import { mountAt } from '../../mount/table.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { killed, restarted } from '../helpers/faulty.js'
import { MirroredCalls } from '../helpers/mirrored-calls.js'
import { need } from '../helpers/programs.js'
import { must, run, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { seeded } from '../sim/network.js'

const { values } = parseArgs({
  options: { kills: { type: 'string', default: '200' }, seed: { type: 'string', default: '1' } },
})
const KILLS = Number(values.kills)
const TIMEOUT_MS = 300_000

/**
 * Shell scripts, run in the program's folder on the mount, with a plain folder in $PLAIN. `work` prints a line for each
 * step that has succeeded, and ends at the first error. `check` gets these lines in the file $PLAIN/done.
 */
interface Program {
  prepare?: string
  work: string
  check: string
}

const python = (code: string): string => `/usr/bin/python3 - <<'END'\nimport itertools, os\n${code}\nEND`
const DONE = `done = open(os.environ['PLAIN'] + '/done').read().split()`
const KEYS = `(f"{os.environ['ROUND']}-{i}" for i in itertools.count())`

function sqlite(mode: string): Program {
  const open = `import sqlite3\ndb = sqlite3.connect('db', isolation_level=None)\ndb.execute('pragma synchronous=off')`
  return {
    prepare: `sqlite3 db 'pragma journal_mode=${mode}; create table t (key text, value blob)' >/dev/null`,
    work: python(`${open}
for key in ${KEYS}:
  db.execute('insert into t values (?, randomblob(300))', (key,))
  print(key, flush=True)`),
    check: python(`${open}\n${DONE}
assert db.execute('pragma quick_check').fetchall() == [('ok',)]
keys = [key for key, in db.execute('select key from t')]
assert len(set(keys)) == len(keys) and set(done) <= set(keys)`),
  }
}

const PROGRAMS: Record<string, Program> = {
  mv: {
    work: `for i in $(seq 1000); do
      name=$ROUND-$i; mkdir -p "$PLAIN/card/$name" "$PLAIN/copy"
      for size in 100 5000 70000 1500000; do head -c $size /dev/urandom >"$PLAIN/card/$name/$size"; done
      cp -a "$PLAIN/card/$name" "$PLAIN/copy"; mv "$PLAIN/card/$name" .; echo $name
    done`,
    check: `for file in $(cd "$PLAIN/copy" && find . -type f); do
      [ -e "$PLAIN/card/$file" ] && continue
      cmp "$PLAIN/copy/$file" "$file"; [ "$(stat -c %y "$file")" = "$(stat -c %y "$PLAIN/copy/$file")" ]
    done; rm -rf "$PLAIN/card" "$PLAIN/copy"; mkdir "$PLAIN/copy"; rm -rf ./*`,
  },
  git: {
    prepare: 'git init -q .; git config user.name a; git config user.email a@example.org; git config gc.auto 0',
    work: `for i in $(seq 1000); do
      echo $ROUND-$i >file$((i % 5)); git add -A; git commit -qm $ROUND-$i; git rev-parse HEAD
    done`,
    check: `find .git -name '*.lock' -delete; git fsck --no-dangling --no-progress 2>&1 | grep -v ^notice >&2 && exit 1
      for commit in $(tail -n 1 "$PLAIN/done"); do git merge-base --is-ancestor $commit HEAD; done`,
  },
  vim: {
    work: `for i in $(seq 1000); do
      echo first >$ROUND-$i
      vim -Nesu NONE -i NONE -c 'set nofsync writebackup' -c 'normal osecond' -c wq -c cquit $ROUND-$i
      echo $ROUND-$i
    done`,
    check: `for name in $(cat "$PLAIN/done"); do printf 'first\\nsecond\\n' | cmp - $name; done; rm -rf ./* ./.*.sw?`,
  },
  sqlite: sqlite('delete'),
  'sqlite-wal': sqlite('wal'),
  leveldb: {
    work: python(`import plyvel
db = plyvel.DB('.', create_if_missing=True, write_buffer_size=1 << 16)
for key in ${KEYS}:
  db.put(key.encode(), os.urandom(100))
  print(key, flush=True)`),
    check: python(`import plyvel\n${DONE}
db = plyvel.DB('.', create_if_missing=True, paranoid_checks=True)
assert all(db.get(key.encode()) for key in done)
for key in done: db.delete(key.encode())`),
  },
}

need('git', 'vim', 'sqlite3', 'python3')
const teardowns: (() => unknown)[] = []
const t = { teardown: (end: () => unknown): void => void teardowns.push(end) }
const random = seeded(Number(values.seed))
const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
const steps = new Map<string, number>()

/** The arguments of sh(1) for a script of the program `name`. */
function shell(name: string, round: number, script: string): string[] {
  const prelude = 'export PLAIN="$2" ROUND="$3"; cd "$1"'
  return ['-ec', `${prelude}\n${script}`, 'sh', a.path(name), join(a.scratch, name), String(round)]
}

async function killOnce(round: number, mirrors: MirroredCalls[]): Promise<void> {
  let isKilled = false
  const isKept = round % 2 === 0
  const running = new Set(Object.keys(PROGRAMS))
  const before = mirrors[0].acknowledged
  const working = [
    ...mirrors.map((mirror) => mirror.run(() => isKilled)),
    ...Object.entries(PROGRAMS).map(([name, { work }]) =>
      run('setsid', ['sh', ...shell(name, round, `echo $$ >"$PLAIN/pid"; exec </dev/null >"$PLAIN/done"\n${work}`)], {
        timeoutMs: TIMEOUT_MS,
      }).then(({ stderr }) => {
        if (!isKilled) throw new Error(`${name} has ended before the kill: ${stderr}`)
        running.delete(name)
      }),
    ),
  ]
  const killing = async (): Promise<void> => {
    await until('the programs are working', () => mirrors[0].acknowledged > before + 10)
    await sleep(random() * 1200)
    isKilled = true
    if (!isKept) return a.crash()
    const { id } = (await mountAt(a.dir))!
    await restarted(a, await killed(a))
    if ((await mountAt(a.dir))!.id !== id) throw new Error('the mount was not kept')
    await sleep(random() * 1200)
    for (const name of running)
      orElse(false, () => process.kill(-Number(readFileSync(join(a.scratch, name, 'pid'), 'utf8')), 'SIGKILL'))
  }
  await Promise.all([...working, killing()])
  await a.mount()
  const checks = Object.entries(PROGRAMS).map(async ([name, { check }]) => {
    const count = await must('sh', shell(name, round, `wc -l <"$PLAIN/done"\n${check}`), { timeoutMs: TIMEOUT_MS })
    steps.set(name, (steps.get(name) ?? 0) + parseInt(count))
  })
  await Promise.all(checks)
  const faults = [...(await mirrors[0].differences()), ...((await a.status()).warnings ?? []).filter(isOfLoss)]
  if (faults.length > 0) throw new Error(faults.join('\n'))
}

function isOfLoss(warning: string): boolean {
  return warning.includes('could not recover')
}

async function mirrorOn(device: TestDevice): Promise<MirroredCalls> {
  const mirror = new MirroredCalls(device.path(`calls of ${device.name}`), join(device.scratch, 'calls'), random)
  await mirror.prepare()
  return mirror
}

try {
  await a.mount()
  for (const [name, { prepare = '' }] of Object.entries(PROGRAMS)) {
    for (const dir of [a.path(name), join(a.scratch, name, 'copy')]) mkdirSync(dir, { recursive: true })
    await must('sh', shell(name, 0, prepare))
  }
  const mirrors = [await mirrorOn(a)]
  for (let round = 1; round <= KILLS; round++) {
    if (round === Math.floor(KILLS / 2) + 1) {
      await joinDrive(a, b)
      await b.mount()
      mirrors.push(await mirrorOn(b))
    }
    await killOnce(round, mirrors)
    const counts = [...steps, ['calls', mirrors[0].acknowledged]].map((count) => count.join(' '))
    if (round % 10 === 0 || round === KILLS) console.log(`${round} kills, nothing lost: ${counts.join(', ')}`)
  }
  await sameTree(a, b)
  await a.ok('fsck', '--data')
  console.log('both devices have the same files')
} finally {
  for (const end of teardowns) await end()
}
