/** Five miners, each a daemon with its own address, are partitioned, keep mining, and reconnect. Needs LONG=1. */
import test from 'brittle'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ChainStatus, RecordAnswer } from '../../lib/api.js'
import { IS_LONG } from '../helpers/long.js'
import { type Member } from '../helpers/member.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'
import { Trio } from './trio.js'

const NAMES = ['a', 'b', 'c', 'd', 'e']
const ORDER = 'chain?GenOpBlockTimeout=500'

test(
  'five miners in two parts, and together again: one chain, one tree, one balance, and every confirmed record once',
  { skip: !IS_LONG },
  async (t) => {
    const trio = await Trio.make(scratchDir(t), 'peer', { names: NAMES, order: ORDER })
    t.teardown(() => trio.close(), { force: true })
    const { lan, members } = trio
    const json = async <T>(m: Member, ...args: string[]) => JSON.parse(await m.dfs(...args, '--json')) as T
    const chain = (m: Member) => json<ChainStatus>(m, 'chain')
    for (const m of members) await m.dfs('config', 'set', 'mining', '10')
    await members[0].dfs('records', 'create', 'log')
    // A device can mine the confirming blocks itself, before the others have heard of the file.
    for (const m of members) await until(`${m.name} has the file`, () => m.dfs('records', 'count', 'log'))

    const sides = [members.slice(0, 2), members.slice(2)]
    await lan.split(NAMES.slice(0, 2), NAMES.slice(2))
    for (const side of sides) {
      await until('the sides are apart', async () => (await side[0].status()).peers.length === side.length - 1, {
        limitMs: 60_000,
        everyMs: 200,
      })
    }
    // An append returns once three more blocks confirm it.
    const said: string[] = []
    await Promise.all(
      members.map(async (m) => {
        writeFileSync(join(m.dir, `file of ${m.name}`), m.name)
        for (let i = 0; i < 3; i++) {
          await m.dfs('records', 'append', 'log', `${m.name}${i}`)
          said.push(`${m.name}${i}`)
        }
      }),
    )
    const apart = await Promise.all(sides.map((side) => chain(side[0])))
    t.not(apart[0].hash, apart[1].hash)
    t.ok(
      Math.min(...apart.map(({ height }) => height)) > 5,
      `${apart.map(({ height }) => height).join(' and ')} blocks`,
    )

    await lan.heal()
    await trio.linked()
    await trio.same()
    const count = async (m: Member) => (await json<RecordAnswer>(m, 'records', 'count', 'log')).number!
    await until(
      'all records are in blocks',
      async () => (await Promise.all(members.map(count))).every((n) => n >= said.length),
      { limitMs: 120_000, everyMs: 500 },
    )
    // Stop mining, so that the chains do not change while they are compared.
    for (const m of members) await m.dfs('config', 'set', 'mining', '0')
    await until(
      'there is one chain',
      async () => new Set((await Promise.all(members.map(chain))).map(({ hash }) => hash)).size === 1,
      { limitMs: 60_000, everyMs: 500 },
    )
    const all = await Promise.all(members.map(chain))
    const balance = ({ coins }: ChainStatus) => coins.map(({ device, coins: n }) => `${device} ${n}`).sort()
    for (const one of all) t.alike(balance(one), balance(all[0]))
    t.ok(
      all.some(({ deepest }) => deepest > 0),
      'one side has gone over to the other',
    )
    for (const m of [members[0], members[4]]) {
      const records: string[] = []
      for (let n = 0, end = await count(m); n < end; n++) {
        records.push(
          Buffer.from((await json<RecordAnswer>(m, 'records', 'read', 'log', `${n}`)).data!, 'base64')
            .toString()
            .replace(/\0+$/, ''),
        )
      }
      t.alike(records.sort(), said.sort(), `as ${m.name} has them`)
    }
  },
)
