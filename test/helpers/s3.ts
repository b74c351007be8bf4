/**
 * A real S3 server on loopback, SeaweedFS (`weed` in the conda-forge package seaweedfs), and a proxy that injects
 * failures between it and dfs. Even if the test fails, both are stopped, the server by its process id, and its folder
 * is removed.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import http, { type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { S3Backend } from '../../lib/store/backends/s3.js'
import { freePorts } from './ports.js'
import { hasProgram } from './programs.js'
import { REPOSITORY, sleep } from './run.js'
import { scratchDir } from './scratch.js'

const BUNDLED = join(REPOSITORY, '.ci/programs/bin/weed')
const WEED = process.env.DFS_TEST_WEED ?? (hasProgram('weed') ? 'weed' : existsSync(BUNDLED) ? BUNDLED : undefined)
/** The reason for skipping tests that need a real server, or undefined if a server is available. */
export const NO_S3 = WEED ? undefined : 'no S3 server: micromamba create -p .ci/programs -c conda-forge seaweedfs'
if (NO_S3) console.log(`# skipped: ${NO_S3}`)

export const KEYS = { accessKeyId: 'dfs', secretAccessKey: 'dfs-secret' }
export const AWS = { AWS_ACCESS_KEY_ID: KEYS.accessKeyId, AWS_SECRET_ACCESS_KEY: KEYS.secretAccessKey }
const STARTS_MS = 30_000

export class S3Server {
  readonly #dir: string
  readonly #ports: number[]
  #child: ChildProcess | undefined

  private constructor(dir: string, ports: number[]) {
    this.#dir = dir
    this.#ports = ports
  }

  static async start(t: Pick<Assert, 'teardown'>): Promise<S3Server> {
    const server = new S3Server(scratchDir(t), await freePorts(8))
    t.teardown(() => server.stop(), { order: 1000, force: true })
    mkdirSync(join(server.#dir, 'data'))
    writeFileSync(
      join(server.#dir, 's3.json'),
      JSON.stringify({
        identities: [
          {
            name: 'dfs',
            credentials: [{ accessKey: KEYS.accessKeyId, secretKey: KEYS.secretAccessKey }],
            actions: ['Admin', 'Read', 'Write', 'List', 'Tagging'],
          },
        ],
      }),
    )
    await server.run()
    return server
  }

  get url(): string {
    return `http://127.0.0.1:${this.#ports[6]}`
  }

  /** Starts the server, or restarts it with its existing data. */
  async run(): Promise<void> {
    const [master, masterGrpc, volume, volumeGrpc, filer, filerGrpc, s3, s3Grpc] = this.#ports
    this.#child = spawn(
      WEED!,
      [
        '-logtostderr=true',
        'server',
        '-ip=127.0.0.1',
        '-ip.bind=127.0.0.1',
        `-dir=${join(this.#dir, 'data')}`,
        '-s3',
        `-s3.config=${join(this.#dir, 's3.json')}`,
        '-volume.max=50',
        `-master.port=${master}`,
        `-master.port.grpc=${masterGrpc}`,
        `-volume.port=${volume}`,
        `-volume.port.grpc=${volumeGrpc}`,
        `-filer.port=${filer}`,
        `-filer.port.grpc=${filerGrpc}`,
        `-s3.port=${s3}`,
        `-s3.port.grpc=${s3Grpc}`,
        '-master.volumeSizeLimitMB=256',
        '-master.volumePreallocate=false',
        '-master.telemetry=false',
        '-s3.port.iceberg=0',
      ],
      { stdio: ['ignore', 'ignore', 'pipe'] },
    )
    let said = ''
    this.#child.stderr!.on('data', (part: Buffer) => {
      said = (said + part.toString()).slice(-4000)
    })
    const endMs = performance.now() + STARTS_MS
    while (!(await this.#makeBucket())) {
      if (performance.now() > endMs || this.#child.exitCode !== null)
        throw new Error(`the S3 server does not start: ${said}`)
      await sleep(100)
    }
  }

  /** Creates the bucket 'drive'. Returns true once the server can store an object in it. */
  async #makeBucket(): Promise<boolean> {
    const backend = new S3Backend({ bucket: 'drive', prefix: 'ready', endpoint: this.url }, KEYS)
    const { signal } = new AbortController()
    try {
      // The bucket may exist from an earlier start.
      await backend.makeBucket(signal).catch(() => {})
      await backend.put('probe', join(this.#dir, 's3.json'), 10, signal)
      return true
    } catch {
      return false
    } finally {
      await backend.close()
    }
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL' = 'SIGKILL'): Promise<void> {
    const child = this.#child
    this.#child = undefined
    if (!child || child.exitCode !== null || child.signalCode !== null) return
    const ended = new Promise((resolve) => child.once('exit', resolve))
    child.kill(signal)
    await ended
    // SeaweedFS creates its sockets in /tmp regardless of TMPDIR, and leaves them behind when it is killed.
    for (const name of readdirSync('/tmp'))
      if (this.#ports.some((port) => name.startsWith('seaweedfs-') && name.endsWith(`-${port}.sock`)))
        rmSync(join('/tmp', name), { force: true })
  }
}

/**
 * The failure to simulate. The less obvious ones:
 * - 'loses-answers': the server executes the request, but the response is lost
 * - 'ahead': the server's clock is ahead by AHEAD_MS
 * - 'elsewhere': the server requires the region 'eu-test'
 */
export type Mood = 'good' | 'busy' | 'loses-answers' | 'full' | 'down' | 'hangs' | 'ahead' | 'elsewhere'

const AHEAD_MS = 10 * 60_000

/** A proxy that forwards requests to a server, or fails them as `mood` says. */
export class Middleman {
  mood: Mood = 'good'
  /** The number of forwarded requests, by method. */
  readonly passed: Record<string, number> = {}
  /** The forwarded requests, as 'METHOD PATH'. */
  readonly seen: string[] = []
  readonly #server = http.createServer((request, response) => this.#pass(request, response))
  readonly #to: string

  private constructor(to: string) {
    this.#to = to
  }

  static async start(t: Pick<Assert, 'teardown'>, to: string): Promise<Middleman> {
    const middleman = new Middleman(to)
    await new Promise<void>((resolve) => middleman.#server.listen(0, '127.0.0.1', resolve))
    t.teardown(
      () => {
        middleman.#server.closeAllConnections()
        middleman.#server.close()
      },
      { order: 999, force: true },
    )
    return middleman
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  #pass(request: IncomingMessage, response: ServerResponse): void {
    const { mood } = this
    if (mood === 'down') return void request.socket.destroy()
    if (mood === 'hangs') return
    if (mood === 'busy' || mood === 'full') {
      const [status, code] = mood === 'busy' ? [503, 'SlowDown'] : [507, 'InsufficientStorage']
      response
        .writeHead(status, { 'content-type': 'application/xml' })
        .end(`<Error><Code>${code}</Code><Message>as the test wants it</Message></Error>`)
      return
    }
    const xml = (status: number, code: string, more: string, headers = {}) =>
      void response.writeHead(status, headers).end(`<Error><Code>${code}</Code>${more}</Error>`)
    if (mood === 'ahead') {
      const signed = String(request.headers['x-amz-date']).replace(/(....)(..)(..)T(..)(..)(..)Z/, '$1-$2-$3T$4:$5:$6Z')
      if (Math.abs(Date.parse(signed) - Date.now() - AHEAD_MS) > 60_000)
        return xml(403, 'RequestTimeTooSkewed', '', { date: new Date(Date.now() + AHEAD_MS).toUTCString() })
    }
    if (mood === 'elsewhere' && !request.headers.authorization?.includes('/eu-test/'))
      return xml(400, 'AuthorizationHeaderMalformed', '<Region>eu-test</Region>')
    const method = request.method ?? ''
    this.passed[method] = (this.passed[method] ?? 0) + 1
    this.seen.push(`${method} ${request.url}`)
    const { expect: _, ...headers } = request.headers
    const onward = http.request(this.#to + request.url, { method, headers }, (answer) => {
      if (mood === 'loses-answers') {
        answer.resume().on('end', () => request.socket.destroy())
        return
      }
      response.writeHead(answer.statusCode ?? 500, answer.headers)
      answer.pipe(response)
    })
    onward.on('error', () => request.socket.destroy())
    request.pipe(onward)
  }
}
