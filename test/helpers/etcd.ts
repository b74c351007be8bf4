/** Real etcd members on loopback. They are killed by process id and their folder is removed, even if the test fails. */
import { spawn, type ChildProcess } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { joinDrive, TestDevice } from './devices.js'
import { freePorts } from './ports.js'
import { lacks } from './programs.js'
import { must } from './run.js'
import { scratchDir } from './scratch.js'
import { until } from './until.js'

export const HAS_ETCD = !lacks('etcd')

const ANSWER_MS = 2000

interface Member {
  name: string
  client: number
  peer: number
  child: ChildProcess | null
}

export class EtcdCluster {
  readonly dir: string
  readonly members: Member[] = []
  readonly #args: readonly string[]
  #scheme = 'http'
  #lastError = ''

  constructor(t: Pick<Assert, 'teardown'>, args: readonly string[] = []) {
    this.dir = scratchDir(t)
    this.#args = args
    t.teardown(() => this.#end(), { order: 1000, force: true })
  }

  static async start(t: Pick<Assert, 'teardown'>, count = 1, args: readonly string[] = []): Promise<EtcdCluster> {
    const cluster = new EtcdCluster(t, args)
    if (args.includes('--cert-file')) cluster.#scheme = 'https'
    const ports = await freePorts(count * 2)
    for (let i = 0; i < count; i++)
      cluster.members.push({ name: `m${i}`, client: ports[i * 2], peer: ports[i * 2 + 1], child: null })
    for (let i = 0; i < count; i++) cluster.run(i)
    await until('etcd answers', () => cluster.api('/v3/kv/range', { key: 'AA==' })).catch((cause: unknown) => {
      throw new Error(`etcd has not started: ${cluster.#lastError}`, { cause })
    })
    return cluster
  }

  /** 'HOST:PORT,...' of all members. */
  get endpoints(): string {
    return this.members.map((m) => `127.0.0.1:${m.client}`).join(',')
  }

  /** Reads the file named by one of the members' command-line options. */
  #file(option: string): Buffer {
    return readFileSync(this.#args[this.#args.indexOf(option) + 1])
  }

  /** Starts a member, or restarts it with its existing data. */
  run(i: number): void {
    const m = this.members[i]
    const urls = (port: number, scheme = 'http') => `${scheme}://127.0.0.1:${port}`
    m.child = spawn(
      'etcd',
      [
        '--name',
        m.name,
        '--data-dir',
        join(this.dir, m.name),
        '--listen-peer-urls',
        urls(m.peer),
        '--initial-advertise-peer-urls',
        urls(m.peer),
        '--listen-client-urls',
        urls(m.client, this.#scheme),
        '--advertise-client-urls',
        urls(m.client, this.#scheme),
        '--initial-cluster',
        this.members.map((o) => `${o.name}=${urls(o.peer)}`).join(','),
        '--logger',
        'zap',
        '--log-level',
        'error',
        ...this.#args,
      ],
      { stdio: ['ignore', 'ignore', 'pipe'] },
    )
    m.child.stderr!.on('data', (text: Buffer) => (this.#lastError = text.toString()))
  }

  /** Kills a member with SIGKILL. */
  async kill(i: number): Promise<void> {
    const { child } = this.members[i]
    this.members[i].child = null
    if (!child || child.exitCode !== null) return
    const ended = new Promise((resolve) => child.once('exit', resolve))
    child.kill('SIGKILL')
    await ended
  }

  /** Backs up the data of a single-member cluster. Returns a function that restores the backup. */
  async backUp(): Promise<() => Promise<void>> {
    const [data, backup] = [join(this.dir, this.members[0].name), join(this.dir, 'backup')]
    const whileDown = async (work: () => void) => {
      await this.kill(0)
      work()
      this.run(0)
      await until('etcd answers', () => this.api('/v3/kv/range', { key: 'AA==' }))
    }
    await whileDown(() => cpSync(data, backup, { recursive: true }))
    return () =>
      whileDown(() => {
        rmSync(data, { recursive: true })
        cpSync(backup, data, { recursive: true })
      })
  }

  /** Advances the cluster's revision, as writes by other programs would. */
  async advance(revisions: number): Promise<void> {
    for (let i = 0; i < revisions; i++) await this.api('/v3/kv/put', { key: 'AQ==' })
  }

  /** Calls etcd's JSON gateway, for example /v3/kv/compaction. */
  api<T = unknown>(
    path: string,
    body: object = {},
    { token, to = this.members.find((m) => m.child !== null) }: { token?: string; to?: Member } = {},
  ): Promise<T> {
    if (!to) return Promise.reject(new Error('no member runs'))
    const secure = this.#scheme === 'https'
    const options = {
      host: '127.0.0.1',
      port: to.client,
      path,
      method: 'POST',
      headers: token === undefined ? {} : { authorization: token },
      timeout: ANSWER_MS,
      ...(secure && {
        ca: this.#file('--trusted-ca-file'),
        cert: this.#file('--cert-file'),
        key: this.#file('--key-file'),
      }),
    }
    return new Promise<T>((resolve, reject) => {
      const sent = (secure ? https : http).request(options, (response) => {
        let text = ''
        response.on('data', (part: Buffer) => {
          text += part.toString()
        })
        response.on('end', () => {
          if (response.statusCode === 200) resolve(JSON.parse(text) as T)
          else reject(new Error(`etcd: ${path}: ${text}`))
        })
      })
      sent.on('error', reject)
      sent.on('timeout', () => sent.destroy(new Error(`etcd: ${path}: no answer`)))
      sent.end(JSON.stringify(body))
    })
  }

  async #end(): Promise<void> {
    for (let i = 0; i < this.members.length; i++) await this.kill(i)
    rmSync(this.dir, { recursive: true, force: true })
  }
}

/** Creates a private CA and a certificate for this machine: 'ca.pem', 'cert.pem' and 'key.pem' in `dir`. */
export async function makeCertificates(dir: string): Promise<void> {
  const openssl = (...args: string[]) => must('openssl', args, { cwd: dir })
  const curve = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
  await openssl(
    'req',
    '-x509',
    ...curve,
    '-keyout',
    'ca.key',
    '-out',
    'ca.pem',
    '-subj',
    '/CN=test authority',
    '-days',
    '2',
  )
  await openssl('req', ...curve, '-keyout', 'key.pem', '-out', 'request.pem', '-subj', '/CN=127.0.0.1')
  writeFileSync(join(dir, 'names'), 'subjectAltName=IP:127.0.0.1')
  await openssl(
    'x509',
    '-req',
    '-in',
    'request.pem',
    '-CA',
    'ca.pem',
    '-CAkey',
    'ca.key',
    '-CAcreateserial',
    '-out',
    'cert.pem',
    '-days',
    '2',
    '-extfile',
    'names',
  )
}

/** Two devices that have mounted the same drive with these arguments, ordered by a new cluster. */
export async function orderedPair(
  t: Assert,
  ...args: string[]
): Promise<{ cluster: EtcdCluster; a: TestDevice; b: TestDevice }> {
  const cluster = await EtcdCluster.start(t)
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await a.ok('create', '--order', `etcd://${cluster.endpoints}/family`)
  await a.mount(...args)
  await joinDrive(a, b)
  await b.mount(...args)
  return { cluster, a, b }
}

/** The ids of the processes whose working directory is the store's quorum folder. */
export function membersOf(store: string): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .filter((pid) => {
      try {
        return readlinkSync(`/proc/${pid}/cwd`) === join(store, 'quorum')
      } catch {
        return false
      }
    })
    .map(Number)
}
