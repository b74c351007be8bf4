/**
 * npm run bench -- mailbox [--files N] [--size MIB] [--rounds N]: sends one large file and many files of 4 KiB through a
 * folder, with `dfs mailbox sync` on two devices and with `rclone sync` to and from a crypt remote. Every step is one
 * command, without a daemon, and ends when its data is on the disk.
 */
import { randomBytes } from 'node:crypto'
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { need } from '../helpers/programs.js'
import { must } from '../helpers/run.js'

const { values } = parseArgs({
  options: { files: { type: 'string' }, size: { type: 'string' }, rounds: { type: 'string' } },
})
const [files, sizeMiB, rounds] = [values.files ?? 10_000, values.size ?? 1024, values.rounds ?? 3].map(Number)
const LONG = { timeoutMs: 3_600_000 }

async function round(a: TestDevice, b: TestDevice): Promise<number[]> {
  const [source, box, remote, copy] = ['source', 'box', 'remote', 'copy'].map((name) => join(a.scratch, name))
  const dfs = (device: TestDevice, ...args: string[]) =>
    must(process.execPath, [device.program, '--store', device.store, ...args], LONG)
  const env = {
    PATH: process.env.PATH,
    HOME: a.scratch,
    RCLONE_CRYPT_REMOTE: remote,
    RCLONE_CRYPT_PASSWORD: (await must('rclone', ['obscure', 'bench'])).trim(),
  }
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  for (const device of [a, b])
    await device.unmount().then(() => device.ok('mailbox', 'add', 'box', box, '--limit', '1T'))
  for (let i = 0; i < files; i++) {
    mkdirSync(join(source, String(Math.floor(i / 100))), { recursive: true })
    writeFileSync(join(source, `${Math.floor(i / 100)}/${i}`), randomBytes(4096))
  }
  for (let i = 0; i < sizeMiB; i++) appendFileSync(join(source, 'large'), randomBytes(1 << 20))
  await dfs(a, 'put', '-r', source, '/')
  const seconds: number[] = []
  for (const step of [
    () => dfs(a, 'mailbox', 'sync'),
    () => dfs(b, 'mailbox', 'sync'),
    () => must('rclone', ['sync', source, ':crypt:'], { ...LONG, env }),
    () => must('rclone', ['sync', ':crypt:', copy], { ...LONG, env }),
  ]) {
    await must('sync', ['-f', source], LONG)
    const startMs = performance.now()
    await step()
    await must('sync', ['-f', source], LONG)
    seconds.push((performance.now() - startMs) / 1000)
  }
  const received = await b.status()
  if (received.files < files || received.chunks.owed > 0) throw new Error('not everything has arrived')
  return seconds
}

need('rclone')
console.log('| dfs up, s | dfs down | rclone up | rclone down | times as fast |\n|---|---|---|---|---|')
for (let i = 0; i < rounds; i++) {
  const teardowns: (() => unknown)[] = []
  const [a, b] = ['anna', 'bert'].map((name) => new TestDevice({ teardown: (step) => void teardowns.push(step) }, name))
  try {
    const seconds = await round(a, b)
    const ratio = (seconds[2] + seconds[3]) / (seconds[0] + seconds[1])
    console.log(`| ${[...seconds, ratio].map((value) => value.toFixed(1)).join(' | ')} |`)
  } finally {
    for (const step of teardowns) await step()
  }
}
