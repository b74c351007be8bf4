/** A drive of many real daemons on loopback. Each device is told only the address of the first. */
import { join } from 'node:path'
import type { DriveApi, NetworkStatus } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { Sqlite } from '../../lib/util/sqlite.js'
import { Member, type MemberOptions } from './member.js'
import { freePort } from './ports.js'
import { until } from './until.js'

export type Sent = NonNullable<NetworkStatus['sent']>

const LIMIT_MS = 600_000
const JOINING_AT_ONCE = 3

export class Team {
  members: Member[] = []
  readonly #parent: string
  readonly #optionsOf: (index: number) => MemberOptions
  #made = 0

  constructor(parent: string, optionsOf: (index: number) => MemberOptions = () => ({})) {
    this.#parent = parent
    this.#optionsOf = optionsOf
  }

  /** Resolves when all devices are one network, and have the same files. `createArgs` are for a new drive. */
  async growTo(size: number, createArgs: string[] = []): Promise<void> {
    if (this.members.length === 0) {
      this.members.push(await this.#member())
      if (createArgs.length > 0) await this.members[0].dfs('create', ...createArgs)
      await this.members[0].mount()
    }
    const [first] = this.members
    const key = await first.key()
    while (this.members.length < size) {
      const newcomers: Member[] = []
      while (newcomers.length < Math.min(JOINING_AT_ONCE, size - this.members.length))
        newcomers.push(await this.#member())
      await Promise.all(
        newcomers.map(async (member) => {
          await member.join(key, '--peer', first.address)
          await member.mount()
        }),
      )
      this.members.push(...newcomers)
    }
    await this.isOneNetwork()
    await this.everywhere(this.contentOf(first).files)
  }

  /** Enrolls a storage device, which is none of `members`. */
  async addStorage(): Promise<Member> {
    const [first] = this.members
    const member = await this.#member()
    const key = /dfs1-\S+/.exec(await first.dfs('key', '--storage'))![0]
    await member.join(key, '--peer', first.address)
    await member.serve()
    const { device } = await member.status()
    await until('it is connected', async () => (await first.status()).peers.some((peer) => peer.device === device))
    await first.dfs('devices', 'add', device, '--role', 'storage', '--name', member.name)
    return member
  }

  async #member(): Promise<Member> {
    const index = this.#made++
    const options = this.#optionsOf(index)
    const env = { NODE_HOST: '127.0.0.1', ...options.env }
    return new Member(`d${index + 1}`, this.#parent, { port: await freePort() }, { ...options, env })
  }

  async ask<T>(member: Member, what: (drive: DriveApi) => Promise<T>): Promise<T> {
    const client = await Client.connect(member.store)
    if (!client) throw new Error(`${member.name}: no daemon\n${member.log.slice(-2000)}`)
    try {
      return await what(client)
    } finally {
      await client.close()
    }
  }

  /** Resolves when each device lists exactly the other running devices as connected. */
  async isOneNetwork(): Promise<void> {
    for (const member of this.members) {
      const seesAll = async (): Promise<boolean> => {
        const connected = (await this.ask(member, (drive) => drive.devices())).filter((d) => d.isConnected)
        return connected.length === this.members.length - 1
      }
      await until(`${member.name} sees all devices`, seesAll, { limitMs: LIMIT_MS, everyMs: 200 })
    }
  }

  /** Reads the index on the disk, which costs the daemon nothing. `files` counts those that are not empty. */
  contentOf(member: Member): { files: number; bytes: number; missingChunks: number } {
    const db = new Sqlite(join(member.store, 'index.db'), { readonly: true, fileMustExist: true, timeout: 30_000 })
    try {
      return db
        .prepare(
          `SELECT count(*) AS files, total(size) AS bytes,
             (SELECT count(*) FROM chunk WHERE seg < 0 AND refs > 0) AS missingChunks
           FROM inode WHERE mode >> 12 = 8 AND nlink > 0 AND size > 0`,
        )
        .get() as ReturnType<Team['contentOf']>
    } finally {
      db.close()
    }
  }

  /** Resolves when every device has this many files, with all of their content. */
  async everywhere(files: number): Promise<void> {
    let waiting = this.members
    let bytes = 0
    const isDone = (): boolean => {
      const sizes = new Map(waiting.map((member) => [member, this.contentOf(member)]))
      const most = Math.max(...[...sizes.values()].map((one) => one.bytes))
      const lacks = (member: Member): boolean => {
        const here = sizes.get(member)!
        return here.files < files || here.bytes < bytes || here.missingChunks > 0
      }
      waiting = most > bytes ? this.members : waiting.filter(lacks)
      bytes = Math.max(bytes, most)
      return waiting.length === 0
    }
    await until(`${files} files are everywhere`, isDone, { limitMs: LIMIT_MS, everyMs: 10 * this.members.length })
  }

  /** What each device has sent. Of a version that does not count messages, this is the total of its open links. */
  async sent(): Promise<Sent[]> {
    const statuses = await Promise.all(this.members.map((member) => member.status()))
    return statuses.map(
      ({ network, peers }) =>
        network?.sent ?? { all: { messages: 0, bytes: peers.reduce((n, peer) => n + peer.bytesOut, 0) } },
    )
  }

  linkCounts(): Promise<number[]> {
    return Promise.all(this.members.map(async (member) => (await this.ask(member, (drive) => drive.peers())).length))
  }

  async kill(victims: readonly Member[]): Promise<void> {
    this.members = this.members.filter((member) => !victims.includes(member))
    await Promise.all(victims.map((victim) => victim.kill()))
  }

  /** Throws unless all mounts show the same names, attributes and times. */
  async checkEqual(): Promise<void> {
    const [first, ...others] = this.members
    for (const member of others)
      await until(
        `${member.name} equals ${first.name}`,
        async () => (await member.listing()) === (await first.listing()),
      )
  }
}
