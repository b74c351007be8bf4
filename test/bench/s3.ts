/**
 * npm run bench -- s3: compares the S3 gateway with Ceph's, and the WebDAV server with `rclone serve webdav`, all on the
 * same disk. The servers take turns in each round, in rotating order. Only ratios within a round are meaningful.
 *
 *   --size MIB     size of the large object (1024)
 *   --seconds N    how long to write, and to read, 4 KiB objects (5)
 *   --rounds N     number of rounds; the median is reported (3)
 *   --dir DIR      a directory on the disk that all servers use
 *   --profile DIR  write CPU profiles of the daemon's main thread to DIR
 *
 * If Ceph is not installed (Debian packages radosgw, ceph-mon and ceph-osd), the S3 gateway is measured alone.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { pathToFileURL } from 'node:url'
import { createToken } from '../../lib/gateway/tokens.js'
import { accessOf, tokenOf } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'
import { hasProgram, need } from '../helpers/programs.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { presigned, type Keys } from '../helpers/s3-gateway.js'
import { makeMount } from '../helpers/mount.js'
import { randomFile } from './files.js'
import { CpuMeter } from './cpu.js'
import { curl, wrk } from './http-load.js'
import { recordWhile } from './profile.js'
import { median } from './report.js'
import { ceph, CEPH_KEYS, rcloneDav, type WebServer } from './web-servers.js'

const MIB = 1 << 20
const SMALL_BYTES = 4096
const CONNECTIONS = 16
/** More than any server can write in a second, so that every PUT creates a new object. */
const SMALL_OBJECTS_A_SECOND = 8000

interface Side {
  title: string
  server: WebServer
  isOurs: boolean
  /** The folder for this server's objects. */
  folder: string
  urlOf(method: string, path: string): string
}
/** `isDurable`: servers that normally respond before the data is on disk must wait for the disk too. */
interface Phase {
  title: string
  unit: string
  isDurable?: boolean
  measure(side: Side, round: number): Promise<number>
}

async function main(): Promise<void> {
  const { values: v } = parseArgs({
    options: {
      size: { type: 'string', default: '1024' },
      seconds: { type: 'string', default: '5' },
      rounds: { type: 'string', default: '3' },
      dir: { type: 'string', default: tmpdir() },
      profile: { type: 'string' },
    },
  })
  const [mib, seconds, rounds] = [v.size, v.seconds, v.rounds].map(Number) as [number, number, number]
  if (![mib, seconds, rounds].every((n) => Number.isSafeInteger(n) && n > 0))
    throw new Error('--size, --seconds and --rounds take whole numbers above 0')
  need('curl', 'rclone', 'wrk')
  const scratch = mkdtempSync(join(v.dir, 'dfs-bench-s3-'))
  const closers: (() => Promise<unknown>)[] = [async () => rmSync(scratch, { recursive: true, force: true })]
  const close = async (): Promise<void> => {
    for (const one of closers.splice(0).reverse()) await one()
  }
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.once(signal, () => void close().finally(() => process.exit(1)))
  try {
    const large = join(scratch, 'large')
    randomFile(large, mib * MIB)
    if (v.profile) mkdirSync(v.profile, { recursive: true })
    const profiler = pathToFileURL(join(REPOSITORY, 'dist/test/bench/profiler.js')).href
    const mount = await makeMount({
      parent: scratch,
      ...(v.profile && { env: { NODE_OPTIONS: `--import ${profiler}`, BENCH_PROFILE_DIR: v.profile } }),
    })
    closers.push(() => mount.close())
    const pid = await mount.pid()
    const { token, secret } = createToken(await accessOf(mount.store!), { kind: 's3', mayWrite: true })
    const turnOn = async (kind: 's3' | 'webdav'): Promise<WebServer> => {
      const address = `127.0.0.1:${await freePort()}`
      const { code, stderr } = await mount.dfs(kind, 'on', address)
      if (code !== 0) throw new Error(stderr)
      const login = kind === 'webdav' ? `dfs:${tokenOf(await accessOf(mount.store!))}@` : ''
      return { url: `http://${login}${address}`, dir: mount.dir, close: async () => {} }
    }
    const s3Side = (title: string, server: WebServer, isOurs: boolean, keys: Keys): Side => ({
      title,
      server,
      isOurs,
      folder: '/bucket',
      urlOf: (method, path) => presigned(method, server.url, path, keys),
    })
    const davSide = (title: string, server: WebServer, isOurs: boolean): Side => ({
      title,
      server,
      isOurs,
      folder: '/files',
      urlOf: (_, path) => server.url + path,
    })
    const s3 = [
      s3Side('S3 dfs', await turnOn('s3'), true, { accessKeyId: token.accessKeyId!, secretAccessKey: secret }),
    ]
    if (hasProgram('radosgw')) {
      const server = await ceph(scratch)
      closers.push(() => server.close())
      s3.push(s3Side('S3 Ceph', server, false, CEPH_KEYS))
    }
    const rclone = await rcloneDav(scratch)
    closers.push(() => rclone.close())
    const dav = [davSide('WebDAV dfs', await turnOn('webdav'), true), davSide('WebDAV rclone', rclone, false)]
    const groups = [s3, dav]
    for (const { urlOf, folder } of s3) await curl('-X', 'PUT', urlOf('PUT', folder))
    for (const { urlOf, folder } of dav) await curl('-X', 'MKCOL', urlOf('MKCOL', folder))
    await curl('-X', 'MKCOL', dav[0].urlOf('MKCOL', '/durable'))

    /** Requests the objects numbered `from` up to `to` in a folder, and returns the requests per second. */
    const small = async (
      { urlOf, server }: Side,
      method: string,
      folder: string,
      round: number,
      from: number,
      to: number,
    ): Promise<number> => {
      const file = join(scratch, 'requests.lua')
      writeFileSync(
        file,
        requests(
          method,
          Array.from({ length: to - from }, (_, i) =>
            urlOf(method, `${folder}/${round}-${from + i}`).slice(server.url.length),
          ),
        ),
      )
      return wrk(server.url, file, seconds, CONNECTIONS)
    }
    const put = ({ urlOf, folder }: Side): Promise<number> => curl('-T', large, urlOf('PUT', `${folder}/large`))
    const putSmall = (side: Side, folder: string, round: number): Promise<number> =>
      small(side, 'PUT', folder, round, 0, seconds * SMALL_OBJECTS_A_SECOND)
    const phases: Phase[] = [
      { title: `PUT ${mib} MiB`, unit: 'MiB/s', measure: async (side) => mib / (await put(side)) },
      {
        title: `PUT ${mib} MiB, durable`,
        unit: 'MiB/s',
        isDurable: true,
        measure: async (side) => {
          const begun = performance.now()
          await put(side)
          if (!side.isOurs) await must('sync', [join(side.server.dir, side.folder, 'large')])
          return mib / ((performance.now() - begun) / 1000)
        },
      },
      {
        title: `GET ${mib} MiB`,
        unit: 'MiB/s',
        measure: async ({ urlOf, folder }) => mib / (await curl('-o', '/dev/null', urlOf('GET', `${folder}/large`))),
      },
      {
        title: `PUT 4 KiB, ${CONNECTIONS} connections`,
        unit: 'objects/s',
        measure: (side, round) => putSmall(side, side.folder, round),
      },
      {
        title: 'PUT 4 KiB, durable',
        unit: 'objects/s',
        isDurable: true,
        measure: (side, round) => putSmall(side, '/durable', round),
      },
      // Every server has written at least 110 objects. Skip the first few, which may have been sent twice.
      {
        title: `GET 4 KiB, ${CONNECTIONS} connections`,
        unit: 'objects/s',
        measure: (side, round) => small(side, 'GET', side.folder, round, 10, 110),
      },
    ]
    const found = new Map<string, number[]>()
    for (let round = 0; round < rounds; round++) {
      for (const { title, unit, isDurable, measure } of phases) {
        // Both S3 servers always wait for the disk, so durable phases run only for WebDAV.
        for (const sides of isDurable ? [dav] : groups) {
          for (const side of round % 2 ? [...sides].reverse() : sides) {
            await must('sync', [])
            const cpu = new CpuMeter(pid)
            const measured = (): Promise<number> => measure(side, round)
            const key = `${title}  ${side.title}`
            const value =
              v.profile && side.isOurs
                ? await recordWhile(pid, v.profile, key.replace(/\W+/g, '-'), measured)
                : await measured()
            found.set(key, [...(found.get(key) ?? []), value])
            process.stderr.write(
              `round ${round + 1}/${rounds}  ${title.padEnd(28)} ${side.title.padEnd(14)} ${value.toFixed(0).padStart(6)} ${unit}${side.isOurs ? `  ${cpu.toString()}` : ''}\n`,
            )
          }
        }
      }
    }
    console.log(`medians of ${rounds} rounds; ratio: median of the rounds' dfs / other`)
    for (const { title, unit } of phases) {
      for (const sides of groups) {
        const [mine, theirs] = sides.map((side) => found.get(`${title}  ${side.title}`))
        if (!mine) continue
        const other =
          theirs &&
          `  ${sides[1].title.padEnd(14)} ${median(theirs).toFixed(0).padStart(6)}  ratio ${median(mine.map((value, i) => value / theirs[i])).toFixed(2)}`
        console.log(
          `${title.padEnd(28)} ${sides[0].title.padEnd(10)} ${median(mine).toFixed(0).padStart(6)} ${unit.padEnd(9)}${other ?? ''}`,
        )
      }
    }
  } finally {
    await close()
  }
}

const requests = (method: string, paths: readonly string[]): string => `
local i = 0
local paths = {
${paths.map((path) => JSON.stringify(path)).join(',\n')}
}
local body = ${method === 'PUT' ? `string.rep('x', ${SMALL_BYTES - 8})` : 'nil'}
request = function()
  i = i + 1
  return wrk.format('${method}', paths[i % #paths + 1], nil, body and body .. string.format('%08d', i))
end
`

main().catch((error: unknown) => {
  console.error(`bench: ${error instanceof Error ? error.message : String(error)}`)
  process.exitCode = 1
})
