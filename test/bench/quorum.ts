/**
 * npm run bench -- quorum [OPTION...]: compares file operations on a quorum-ordered drive with bare puts to the same
 * etcd. All devices run on this machine, each with its own mount and etcd member. Bare puts go to the member that the
 * measured daemon uses. Only the ratios are meaningful: batches of puts alternate with equal batches of file
 * operations, so that a temporary slowdown affects both.
 */
import {
  closeSync,
  fdatasyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  renameSync,
  rmdirSync,
  rmSync,
  unlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Client, credentials, loadPackageDefinition, Metadata, type ServiceError } from '@grpc/grpc-js'
import { fromJSON } from '@grpc/proto-loader'
import type { Assert } from 'brittle'
import { ETCD_API } from '../../lib/order/quorum/etcd-api.js'
import { TestDevice, joinDrive } from '../helpers/devices.js'
import { compile, REPOSITORY, must } from '../helpers/run.js'
import { recordWhile } from './profile.js'
import { median } from './report.js'
import { writeSourceTar } from './source-tree.js'

const HELP = `npm run bench -- quorum [OPTION...]
  --calls N        calls of each kind (300)
  --files N        files that each of 16 programs creates (200)
  --devices N      that have the drive, and vote (3)
  --only A,B       only these: latency create tar read
  --profile DIR    CPU profiles of the daemon's main thread, one a part, in DIR`

const PROGRAMS = 16
/** A round takes about a second. */
const CREATE_ROUNDS = 5

/** Consecutive calls of one kind, as from a program that has several things to do. */
const IN_A_ROW = 10

type Put = (key: string, value: Buffer) => Promise<void>
type Asked = Client & {
  Put(request: object, metadata: Metadata, options: object, done: (e: ServiceError | null) => void): void
}

/** A client that writes directly to the cluster, bypassing dfs. */
function client(endpoint: string): { put: Put; close: () => void } {
  const services = ETCD_API.nested.etcdserverpb.nested
  const KV = { methods: { ...services.KV.methods, Put: { requestType: 'PutRequest', responseType: 'PutResponse' } } }
  const api = { nested: { ...ETCD_API.nested, etcdserverpb: { nested: { ...services, KV } } } }
  const definition = fromJSON(api as Parameters<typeof fromJSON>[0])
  const { etcdserverpb } = loadPackageDefinition(definition) as unknown as {
    etcdserverpb: { KV: new (...args: unknown[]) => Asked }
  }
  const kv = new etcdserverpb.KV(endpoint, credentials.createInsecure())
  return {
    put: (key, value) =>
      new Promise((resolve, reject) => {
        kv.Put({ key: Buffer.from(key), value }, new Metadata(), {}, (e) => (e ? reject(e) : resolve()))
      }),
    close: () => kv.close(),
  }
}

const { values } = parseArgs({
  options: {
    calls: { type: 'string', default: '300' },
    files: { type: 'string', default: '200' },
    devices: { type: 'string', default: '3' },
    only: { type: 'string' },
    profile: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
})
const calls = Number(values.calls)
const files = Number(values.files)
const devices = Number(values.devices)

/** Returns the duration of `action` in milliseconds. */
async function timed(action: () => unknown): Promise<number> {
  const startMs = performance.now()
  await action()
  return performance.now() - startMs
}

async function latency(device: TestDevice, put: Put): Promise<void> {
  const dir = device.path('latency')
  mkdirSync(dir)
  const value = Buffer.alloc(200, 'x')
  const took: Record<string, number[]> = {}
  let isWarm = false
  const add = (name: string, ms: number) => {
    if (isWarm) (took[name] ??= []).push(ms)
  }
  const synced = openSync(join(dir, 'synced'), 'w')
  const steps: [string, (path: string) => unknown][] = [
    ['mkdir', (path) => mkdirSync(path)],
    ['rename', (path) => renameSync(path, `${path}.new`)],
    ['rmdir', (path) => rmdirSync(`${path}.new`)],
    ['create', (path) => closeSync(openSync(path, 'wx'))],
    ['unlink', (path) => unlinkSync(path)],
    [
      'write 100 bytes, fsync',
      () => {
        writeSync(synced, value, 0, 100)
        fdatasyncSync(synced)
      },
    ],
  ]
  // The first half is a warm-up for both this process and the daemon, and is not counted.
  for (let i = -calls; i < calls; i += IN_A_ROW) {
    isWarm = i >= 0
    for (const [name, step] of steps) {
      for (let k = 0; k < IN_A_ROW; k++) add('bare put', await timed(() => put(`bench/${k}`, value)))
      for (let k = 0; k < IN_A_ROW; k++) add(name, await timed(() => step(join(dir, String(i + k)))))
    }
  }
  closeSync(synced)
  // Alternate batches of puts with batches of locks.
  writeFileSync(join(dir, 'locked'), '')
  const program = compile('test/order/locks.c')
  for (let i = 0; i < calls / 10; i++) {
    for (let n = 0; n < 5; n++) add('bare put', await timed(() => put(`bench/${n}`, value)))
    add('fcntl lock and unlock', Number(await must(program, [join(dir, 'locked'), 'm,10'])) / 1000)
  }
  const bare = median(took['bare put'])
  for (const [name, ms] of Object.entries(took)) {
    console.log(
      `${name.padEnd(24)} median ${median(ms).toFixed(2).padStart(6)} ms  ${(median(ms) / bare).toFixed(2).padStart(5)} x`,
    )
  }
}

/** Creates files from concurrent shells, which add little overhead to the file system's. */
async function create(device: TestDevice, put: Put): Promise<void> {
  const rate = async (program: (n: number) => Promise<unknown>) => {
    const ms = await timed(() => Promise.all(Array.from({ length: PROGRAMS }, (_, n) => program(n))))
    return Math.round(((PROGRAMS * files) / ms) * 1000)
  }
  const script = 'i=0; while [ $i -lt $1 ]; do : > $0.$i; i=$((i+1)); done'
  const creates = (folderOf: (n: number) => string) => {
    for (let n = 0; n < PROGRAMS; n++) mkdirSync(device.path(folderOf(n)), { recursive: true })
    return rate((n) => must('/bin/sh', ['-c', script, device.path(folderOf(n), `f${n}`), String(files)]))
  }
  console.log(`${PROGRAMS} programs create, in one directory: ${await creates(() => 'together')} files/s`)
  const [puts, apart]: number[][] = [[], []]
  for (let round = 0; round < CREATE_ROUNDS; round++) {
    puts.push(
      await rate(async (n) => {
        for (let i = 0; i < files; i++) await put(`bench/${n}-${i}`, Buffer.alloc(200, 'x'))
      }),
    )
    apart.push(await creates((n) => `apart/${round}/${n}`))
  }
  console.log(`${PROGRAMS} programs create, each in its own: ${median(apart)} files/s (${apart.join(', ')})`)
  console.log(`${PROGRAMS} programs put: ${median(puts)}/s (${puts.join(', ')})`)
}

async function tar(device: TestDevice, put: Put, scratch: string): Promise<void> {
  const archive = join(scratch, 'tree.tar')
  writeSourceTar(archive, 7)
  const count = Number((await must('sh', ['-c', `tar tf ${archive} | wc -l`])).trim())
  let puts = 0
  const putsMs = await timed(async () => {
    for (; puts < 500; puts++) await put(`bench/${puts}`, Buffer.alloc(200, 'x'))
  })
  const dir = device.path('tar')
  mkdirSync(dir)
  const ms = await timed(() => must('tar', ['xf', archive, '-C', dir]))
  console.log(
    `tar x of ${count} names: ${(ms / 1000).toFixed(1)} s, ${Math.round((count / ms) * 1000)}/s, ${(ms / count / (putsMs / puts)).toFixed(2)} bare puts each`,
  )
  await must('tar', ['xf', archive, '-C', scratch])
  const putMs = await timed(() => device.ok('put', '-r', join(scratch, 'tree'), '/put'))
  console.log(`dfs put -r of them: ${(putMs / 1000).toFixed(1)} s, ${Math.round((count / putMs) * 1000)}/s`)
  console.log(`rm -r of it: ${((await timed(() => must('rm', ['-r', join(dir)]))) / 1000).toFixed(1)} s`)
}

/** Compares reads with those on a causal drive that has the same number of devices. */
async function read(device: TestDevice, causal: TestDevice): Promise<void> {
  const both = [device, causal]
  for (const d of both) {
    mkdirSync(d.path('read'))
    for (let i = 0; i < 1000; i++) writeFileSync(d.path('read', String(i)), Buffer.alloc(4096, String(i)))
    writeFileSync(d.path('big'), Buffer.alloc(64 << 20, 'abcdefgh'))
    await d.ok('sync')
  }
  const kinds = {
    'open and read 1,000 small files': 'cat read/* > /dev/null',
    'read 64 MiB': 'cat big > /dev/null',
    'ls -lR of them': 'ls -lR read > /dev/null',
  }
  for (const [kind, script] of Object.entries(kinds)) {
    const results: number[][] = [[], []]
    for (let round = 0; round < 9; round++) {
      for (let k = 0; k < 2; k++) {
        const which = (round + k) % 2
        // Start with cold caches. This needs root.
        if (process.getuid?.() === 0) writeFileSync('/proc/sys/vm/drop_caches', '3')
        results[which].push(await timed(() => must('sh', ['-c', script], { cwd: both[which].dir })))
      }
    }
    const [mine, theirs] = results.map((r) => median(r))
    console.log(
      `${kind}: ${mine.toFixed(0)} ms, on a causal drive ${theirs.toFixed(0)} ms: ${(theirs / mine).toFixed(2)} of its speed`,
    )
  }
}

/** Creates a drive, mounts it on all devices, and returns the devices. `env` applies to the first. */
async function mounted(t: Pick<Assert, 'teardown'>, name: string, order: string, env = {}): Promise<TestDevice[]> {
  const all = Array.from({ length: devices }, (_, i) => new TestDevice(t, `${name}-${i}`, i === 0 ? env : {}))
  const [first, ...others] = all
  await first.ok('create', '--order', order)
  await first.mount()
  for (const other of others) {
    await joinDrive(first, other)
    await other.mount()
  }
  return all
}

async function main(): Promise<void> {
  if (values.help) return console.log(HELP)
  const ends: (() => unknown)[] = []
  const t = {
    teardown: (end: () => unknown) => {
      ends.unshift(end)
    },
  }
  const scratch = mkdtempSync(join(tmpdir(), 'dfs-bench-'))
  const endAll = async () => {
    for (const end of ends.splice(0)) await end()
    rmSync(scratch, { recursive: true, force: true })
  }
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.once(signal, () => {
      void endAll().finally(() => process.exit(130))
    })
  const only = values.only?.split(',') ?? ['latency', 'create', 'tar', 'read']
  if (values.profile) mkdirSync(values.profile, { recursive: true })
  try {
    const env = values.profile
      ? {
          NODE_OPTIONS: `--import ${join(REPOSITORY, 'dist/test/bench/profiler.js')}`,
          BENCH_PROFILE_DIR: values.profile,
        }
      : {}
    const all = await mounted(t, 'bench', 'raft', env)
    const [device] = all
    await device.ok('quorum', ...all.map((d) => d.name))
    const { put, close } = client(`unix:${join(device.store, 'quorum/client:1')}`)
    ends.unshift(close)
    const { pid } = await device.status()
    const part = async (name: string, what: () => Promise<void>) => {
      if (!only.includes(name)) return
      if (values.profile) await recordWhile(pid, values.profile, name, what)
      else await what()
    }
    await part('latency', () => latency(device, put))
    await part('create', () => create(device, put))
    await part('tar', () => tar(device, put, scratch))
    await part('read', async () => {
      const [causal] = await mounted(t, 'causal', 'causal')
      await read(device, causal)
    })
  } finally {
    await endAll()
  }
}

main().catch((e: unknown) => {
  console.error(e instanceof Error ? e.stack : String(e))
  process.exitCode = 1
})
