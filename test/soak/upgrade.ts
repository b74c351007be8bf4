/**
 * npm run soak -- upgrade [RELEASE]: three devices of a release are upgraded one at a time, while programs keep writing
 * on the others. In the end all must have the same tree, with everything that a program has synced. The default is the
 * last release.
 */
import assert from 'node:assert/strict'
import { mkdir, rmdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Member } from '../helpers/member.js'
import { linkModules } from '../helpers/modules.js'
import { Lan } from '../helpers/namespaces.js'
import { fixtureOf, LAST_RELEASE } from '../helpers/released.js'
import { must, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { runAlone } from './fleet.js'

const RELEASE = process.argv[2] ?? LAST_RELEASE
const PHASE_MS = 30_000
/** $1 is the device's name, and $2 the number of its step. */
const STEP = `echo "$1 $2" >>log; sync log
  echo "$1 $2" >".note-$1"; mv ".note-$1" note
  cd "$1"; head -c 2M /dev/urandom >"$2.bin"; sha256sum "$2.bin" >>sums
  sqlite3 data.db "PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(n); INSERT INTO t VALUES ($2)"
  git add sums; git -c user.name=a -c user.email=a@example.org commit -qm "$2"; sync sums`
const CHECK = `cat log* | grep -c "^$1 "; cd "$1"; sha256sum -c --quiet sums; git fsck --no-progress --no-dangling
  git rev-list --count HEAD; sqlite3 data.db 'SELECT count(*) FROM t; PRAGMA integrity_check'`

class Writer {
  steps = 0
  #isOn = false
  #work = Promise.resolve()

  constructor(
    public member: Member,
    readonly place: { lan: Lan; address: string },
  ) {}

  start(): void {
    this.#isOn = true
    this.#work = this.#write()
    // `stop` reports a failure.
    this.#work.catch(() => {})
  }

  stop(): Promise<void> {
    this.#isOn = false
    return this.#work
  }

  async #write(): Promise<void> {
    while (this.#isOn) await shell(this.member, STEP, this.member.name, String(++this.steps))
  }
}

function shell({ dir }: Member, script: string, ...args: string[]): Promise<string> {
  return must('sh', ['-ec', script, 'sh', ...args], { cwd: dir })
}

async function startRelease(parent: string): Promise<Writer[]> {
  const release = join(parent, 'release')
  await mkdir(release)
  await must('tar', ['-xJf', fixtureOf(RELEASE, 'dfs.tar.xz'), '-C', release])
  linkModules(release)
  const lan = await Lan.make()
  const writers: Writer[] = []
  for (const name of ['a', 'b', 'c']) {
    const place = { lan, address: await lan.host(name) }
    const member = new Member(name, parent, place, { program: join(release, 'dist/bin/dfs.js') })
    const peers = writers.flatMap((other) => ['--peer', other.member.address])
    if (peers.length > 0) await member.join(await writers[0].member.key(), ...peers)
    await member.dfs('mount', member.dir)
    await shell(member, 'git init -q "$1"; touch log; sync log', name)
    writers.push(new Writer(member, place))
  }
  return writers
}

async function check(writers: Writer[]): Promise<void> {
  for (const { member } of writers) await member.dfs('sync', '--wait')
  await until(
    'all have the same tree',
    async () => new Set(await Promise.all(writers.map(({ member }) => member.listing()))).size === 1,
  )
  for (const { member } of writers) {
    for (const { member: author, steps } of writers)
      assert.equal((await shell(member, CHECK, author.name)).trim(), [steps, steps, steps, 'ok'].join('\n'))
    await member.dfs('fsck', '--data')
  }
  await writers[0].member.dfs('fsck', '--compare')
}

runAlone(join(tmpdir(), 'dfs-upgrade-'), async (parent) => {
  const writers = await startRelease(parent)
  try {
    for (const writer of writers) writer.start()
    for (const writer of writers) {
      await sleep(PHASE_MS)
      await writer.stop()
      const { name, dir } = writer.member
      await writer.member.dfs('stop')
      await rmdir(dir)
      writer.member = new Member(name, parent, writer.place)
      await writer.member.mount()
      console.log(`upgraded ${name} after ${writer.steps} steps`)
      writer.start()
    }
    await sleep(PHASE_MS)
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()))
  }
  await check(writers)
  console.log(`all devices have the results of ${writers.map(({ steps }) => steps).join(', ')} steps`)
})
