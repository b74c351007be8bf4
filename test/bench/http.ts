/**
 * npm run bench -- http: compares the daemon's HTTP server with nginx on the same disk, and with rclone on the dfs mount.
 * The servers take turns in each round, in rotating order. Only ratios within a round are meaningful.
 *
 *   --size MIB     size of the large file (1024)
 *   --files N      number of 4 KiB files (2000)
 *   --seconds N    how long to request the small files (5)
 *   --rounds N     number of rounds; the median is reported (5)
 *   --dir DIR      a directory on the disk that all servers use
 *   --profile DIR  write CPU profiles of the daemon's main thread to DIR
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { pathToFileURL } from 'node:url'
import { makeMount, memoryOf } from '../helpers/mount.js'
import { freePort } from '../helpers/ports.js'
import { need } from '../helpers/programs.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { randomFile } from './files.js'
import { CpuMeter } from './cpu.js'
import { curl, wrk } from './http-load.js'
import { nginx, rclone, type WebServer } from './web-servers.js'
import { recordWhile } from './profile.js'
import { median } from './report.js'
import { accessOf, tokenOf } from '../helpers/http.js'

const MIB = 1 << 20
const SMALL_BYTES = 4096
const CONNECTIONS = 16

type Name = 'dfs' | 'nginx' | 'rclone'
interface Phase {
  title: string
  unit: string
  goal: number
  against: Name
  isCold?: boolean
  measure(server: WebServer): Promise<number>
}

async function main(): Promise<void> {
  const { values: v } = parseArgs({
    options: {
      size: { type: 'string', default: '1024' },
      files: { type: 'string', default: '2000' },
      seconds: { type: 'string', default: '5' },
      rounds: { type: 'string', default: '5' },
      dir: { type: 'string', default: tmpdir() },
      profile: { type: 'string' },
    },
  })
  const [mib, files, seconds, rounds] = [v.size, v.files, v.seconds, v.rounds].map(Number) as [
    number,
    number,
    number,
    number,
  ]
  if (![mib, files, seconds, rounds].every((n) => Number.isSafeInteger(n) && n > 0))
    throw new Error('--size, --files, --seconds and --rounds take whole numbers above 0')
  if (process.getuid!() !== 0) throw new Error("to mount, and to drop the kernel's caches, it has to run as root")
  need('curl', 'nginx', 'rclone', 'wrk')

  const scratch = mkdtempSync(join(v.dir, 'dfs-bench-http-'))
  const closers: (() => Promise<unknown>)[] = [async () => rmSync(scratch, { recursive: true, force: true })]
  const close = async () => {
    for (const one of closers.splice(0).reverse()) await one()
  }
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.once(signal, () => void close().finally(() => process.exit(1)))
  try {
    const large = join(scratch, 'large')
    randomFile(large, mib * MIB)
    const script = join(scratch, 'paths.lua')
    writeFileSync(script, pathsScript(files))

    if (v.profile) mkdirSync(v.profile, { recursive: true })
    const profiler = pathToFileURL(join(REPOSITORY, 'dist/test/bench/profiler.js')).href
    const mount = await makeMount({
      parent: scratch,
      ...(v.profile && { env: { NODE_OPTIONS: `--import ${profiler}`, BENCH_PROFILE_DIR: v.profile } }),
    })
    closers.push(() => mount.close())
    const pid = await mount.pid()
    const address = `127.0.0.1:${await freePort()}`
    const on = await mount.dfs('http', 'on', address)
    if (on.code !== 0) throw new Error(on.stderr)
    const servers: Record<Name, WebServer> = {
      dfs: {
        url: `http://dfs:${tokenOf(await accessOf(mount.store!))}@${address}/files`,
        dir: mount.dir,
        close: async () => {},
      },
      nginx: await nginx(scratch),
      rclone: await rclone(mount.dir),
    }
    closers.push(
      () => servers.nginx.close(),
      () => servers.rclone.close(),
    )

    for (const { dir } of [servers.dfs, servers.nginx]) {
      await must('cp', [large, join(dir, 'large')])
      mkdirSync(join(dir, 'small'))
      for (let i = 0; i < files; i++) randomFile(join(dir, 'small', String(i)), SMALL_BYTES)
    }
    const get = async ({ url }: WebServer) => mib / (await curl('-o', '/dev/null', `${url}/large`))
    const put = async ({ url }: WebServer) => mib / (await curl('-T', large, `${url}/put`))
    const phases: Phase[] = [
      { title: `GET ${mib} MiB, cold`, unit: 'MiB/s', goal: 0.5, against: 'nginx', isCold: true, measure: get },
      { title: `GET ${mib} MiB, warm`, unit: 'MiB/s', goal: 0.5, against: 'nginx', measure: get },
      { title: `PUT ${mib} MiB`, unit: 'MiB/s', goal: 0.5, against: 'nginx', measure: put },
      {
        title: `PUT ${mib} MiB, durable`,
        unit: 'MiB/s',
        goal: 0.5,
        against: 'nginx',
        measure: async (server) => {
          const begun = performance.now()
          await put(server)
          // The daemon syncs before it responds.
          if (server !== servers.dfs) await must('sync', [join(server.dir, 'put')])
          return mib / ((performance.now() - begun) / 1000)
        },
      },
      {
        title: `GET 4 KiB, ${CONNECTIONS} connections`,
        unit: 'files/s',
        goal: 1,
        against: 'rclone',
        measure: async ({ url }) => {
          // Warm the kernel's caches for both servers. Otherwise this would measure the disk.
          await must('sh', ['-c', 'cat "$0"/small/* > /dev/null', mount.dir])
          return wrk(url, script, seconds, CONNECTIONS)
        },
      },
    ]
    const found = phases.map(() => ({ mine: [] as number[], theirs: [] as number[], cpu: [] as string[] }))
    for (let round = 0; round < rounds; round++) {
      for (const [p, phase] of phases.entries()) {
        const order: Name[] = (round + p) % 2 ? ['dfs', phase.against] : [phase.against, 'dfs']
        for (const name of order) {
          await must('sync', [])
          if (phase.isCold) writeFileSync('/proc/sys/vm/drop_caches', '3')
          const cpu = new CpuMeter(pid)
          const measure = () => phase.measure(servers[name])
          const value =
            v.profile && name === 'dfs'
              ? await recordWhile(pid, v.profile, `http-${p}-${round}`, measure)
              : await measure()
          found[p][name === 'dfs' ? 'mine' : 'theirs'].push(value)
          process.stderr.write(
            `round ${round + 1}/${rounds}  ${phase.title.padEnd(28)} ${name.padEnd(6)} ${value.toFixed(0).padStart(6)} ${phase.unit}${name === 'dfs' ? `  ${cpu.toString()}` : ''}\n`,
          )
        }
      }
    }
    console.log(`medians of ${rounds} rounds; ratio: median of the rounds' dfs / other`)
    for (const [p, { title, unit, goal, against }] of phases.entries()) {
      const { mine, theirs } = found[p]
      const ratio = median(mine.map((value, i) => value / theirs[i]))
      console.log(
        `${title.padEnd(28)} dfs ${median(mine).toFixed(0).padStart(6)}  ${against.padEnd(6)} ${median(theirs).toFixed(0).padStart(6)} ${unit.padEnd(7)}  ratio ${ratio.toFixed(2)}  goal ${goal}`,
      )
    }
    console.log(`most memory of the daemon: ${(memoryOf(pid).peak / MIB).toFixed(0)} MiB`)
  } finally {
    await close()
  }
}

/** A wrk script that requests a different file each time. */
const pathsScript = (files: number): string => `
local i, base = 0, nil
request = function()
  base = base or wrk.path:gsub('/$', '')
  i = (i + 7919) % ${files}
  return wrk.format('GET', base .. '/small/' .. i)
end
`

main().catch((error: unknown) => {
  console.error(`bench: ${error instanceof Error ? error.message : String(error)}`)
  process.exitCode = 1
})
