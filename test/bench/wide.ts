/**
 * Times the commands, servers and library calls that users wait for (wide-jobs.ts), beside their peers, at a small size and
 * at ten times that. It prints the jobs that are furthest from their aims first. Run it as root.
 *
 *   npm run bench -- wide [--files 2000] [--only REGEXP]
 *
 * --files is the small size of the huge folder, from which the other sizes derive. With --only, the jobs that fill the
 * drive run too.
 */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { freePorts } from '../helpers/ports.js'
import { need } from '../helpers/programs.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { median } from './report.js'
import { writeSourceTar } from './source-tree.js'
import { openTarget } from './targets.js'
import { nginx, rcloneDav } from './web-servers.js'
import { JOBS, type Job } from './wide-jobs.js'

const REPEATS = 3
const TIMEOUT_MS = 1_800_000
const FILLS_DRIVE = /^put( -r)?, /

const { values } = parseArgs({
  options: { files: { type: 'string', default: '2000' }, only: { type: 'string', default: '' } },
})
const only = new RegExp(values.only)

interface Timing {
  dfsS: number
  peerS: number
}

async function writeSources(dir: string, files: number): Promise<void> {
  for (const name of ['photos', 'huge']) mkdirSync(join(dir, name), { recursive: true })
  const archive = join(dir, 'tree.tar')
  writeSourceTar(archive, 1, Math.ceil(files / 5))
  await must('tar', ['-xf', archive, '-C', dir])
  rmSync(archive)
  for (let n = 1; n <= files; n++) writeFileSync(join(dir, 'huge', String(n)), randomBytes(100 + (n % 900)))
  for (let n = 0; n < Math.min(60, files / 400); n++) writeFileSync(join(dir, 'photos', `${n}.jpg`), randomBytes(3e6))
  writeFileSync(join(dir, 'film'), randomBytes(Math.min(2e8, Math.max(4e6, 5000 * files))))
}

/** Starts dfs and its peers. Returns the variables of the jobs. */
async function start(stack: AsyncDisposableStack, device: TestDevice, files: number): Promise<NodeJS.ProcessEnv> {
  const { scratch } = device
  const [src, home, bin, rsyncDir] = ['src', 'home', 'bin', 'rsync'].map((name) => join(scratch, name))
  for (const dir of [home, bin, rsyncDir]) mkdirSync(dir)
  await writeSources(src, files)
  writeFileSync(join(bin, 'dfs'), `#!/bin/sh\nexec node ${join(REPOSITORY, 'bin/launch.cjs')} "$@"\n`, { mode: 0o755 })
  const closing = <T extends { close(): Promise<void> }>(one: T): T => stack.adopt(one, () => one.close())
  const gocryptfs = closing(await openTarget('gocryptfs', scratch))
  const [www, dav] = [closing(await nginx(scratch)), closing(await rcloneDav(scratch))]
  for (const { dir } of [www, dav]) await must('cp', ['-al', `${src}/.`, dir])
  const [http, webdav, s3, rsync] = await freePorts(4)
  const config = join(scratch, 'rsyncd.conf')
  writeFileSync(config, `[files]\npath = ${rsyncDir}\nread only = no\nuid = 0\ngid = 0\n`)
  const daemon = ['--daemon', '--no-detach', '--address=127.0.0.1', `--port=${rsync}`, `--config=${config}`]
  stack.adopt(spawn('rsync', daemon, { stdio: 'ignore' }), (child) => void child.kill())
  await device.mount()
  const token = (await device.ok('token', 'create', '--write')).trim()
  const key = await device.json<{ accessKeyId: string; secretAccessKey: string }>('token', 'create', '--s3')
  for (const [kind, port] of Object.entries({ http, webdav, s3 })) await device.ok(kind, 'on', `127.0.0.1:${port}`)
  return {
    ...{ PATH: `${bin}:${process.env.PATH}`, HOME: home, SRC: src, OUT: join(scratch, 'out') },
    ...{ DFS_STORE: device.store, DFS_TOKEN: token, MNT: device.dir, GOC: gocryptfs.dir },
    ...{ URL: `http://127.0.0.1:${http}`, DAV: `http://127.0.0.1:${webdav}`, S3: `http://127.0.0.1:${s3}` },
    ...{ S3_KEY: `${key.accessKeyId}:${key.secretAccessKey}`, RSYNC: `rsync://127.0.0.1:${rsync}/files` },
    ...{ NGINX: www.url, WWW: www.dir, RCLONE_DAV: dav.url, COUNT: String(Math.min(1000, Math.ceil(files / 20))) },
    ...{ RESTIC_REPOSITORY: join(home, 'restic'), RESTIC_PASSWORD: 'bench' },
    LIBRARY: join(REPOSITORY, 'dist/lib/client/index.js'),
  }
}

async function measure(files: number): Promise<Map<Job, Timing>> {
  await using stack = new AsyncDisposableStack()
  const owner = { teardown: (end: () => unknown) => stack.defer(async () => void (await end())) }
  const device = new TestDevice(owner, 'first')
  const env = await start(stack, device, files)
  const shell = (command: string) =>
    must('bash', ['-ec', `{ ${command}; } > /dev/null`], { env, timeoutMs: TIMEOUT_MS })
  const seconds = async (job: Job, command: string): Promise<number> => {
    const times: number[] = []
    for (let n = 0; n < (job.isRepeatable ? REPEATS : 1); n++) {
      await shell('rm -rf $OUT && mkdir $OUT && sync')
      const begunMs = performance.now()
      await shell(command)
      times.push((performance.now() - begunMs) / 1000)
    }
    return median(times)
  }
  const timings = new Map<Job, Timing>()
  for (const job of JOBS.filter(({ name }) => only.test(name) || FILLS_DRIVE.test(name))) {
    if (job.needsSecondDevice) {
      const second = new TestDevice(owner, 'second')
      await joinDrive(device, second)
      await second.mount()
      await shell('dfs sync --wait')
    }
    if (job.before) await shell(job.before)
    const dfsS = await seconds(job, job.dfs)
    const peerS = typeof job.peer === 'number' ? job.peer : await seconds(job, job.peer[1])
    console.error(`${files} files: ${job.name}: ${dfsS.toFixed(2)} s, against ${peerS.toFixed(2)} s`)
    timings.set(job, { dfsS, peerS })
  }
  return timings
}

need('gocryptfs', 'rsync', 'restic', 'rclone', 'nginx', 'curl')
const small = await measure(Number(values.files))
const large = await measure(10 * Number(values.files))
const rows = [...large].map(([job, { dfsS, peerS }]) => {
  const aim = typeof job.peer === 'number' ? 1 : job.isEqual ? 0.5 : 2
  const peer = `${peerS.toFixed(2)} (${typeof job.peer === 'number' ? 'aim' : job.peer[0]})`
  const ratios = [dfsS / peerS, aim, dfsS / small.get(job)!.dfsS].map((ratio) => ratio.toFixed(1))
  return { miss: dfsS / peerS / aim, cells: [job.name, dfsS.toFixed(2), peer, ...ratios] }
})
console.log('| job | dfs, s | peer, s | ratio | aim | growth |\n|---|---|---|---|---|---|')
for (const { cells } of rows.sort((a, b) => b.miss - a.miss)) console.log(`| ${cells.join(' | ')} |`)
