/** The troubles that hit the devices while people work. Each ends with all daemons running and all links healed. */
import { renameSync } from 'node:fs'
import { removeAll, type Member } from '../../helpers/member.js'
import { kill } from '../../helpers/mount.js'
import { must, sleep } from '../../helpers/run.js'
import { until } from '../../helpers/until.js'
import type { Dice } from './dice.js'
import { ask, type Household } from './household.js'
import type { Journal } from './journal.js'
import type { Person } from './person.js'
import type { Ticks } from './ticks.js'

export const TROUBLES = ['kill', 'sleep', 'cut', 'pause', 'evict', 'aside', 'restore'] as const
export type Trouble = (typeof TROUBLES)[number]

export interface TroubleParts {
  household: Household
  people: Person[]
  ticks: Ticks
  dice: Dice
  journal: Journal
}

export class Troubles {
  readonly #p: TroubleParts
  #backup: { member: Member; path: string } | undefined

  constructor(parts: TroubleParts) {
    this.#p = parts
  }

  /** Causes each kind of trouble once, in a random order, unless `isOver` ends the round early. */
  async round(kinds: readonly Trouble[], isOver: () => boolean): Promise<void> {
    const { household, dice, journal } = this.#p
    const round: (Trouble | 'backUp')[] = dice.shuffled(kinds)
    if (round.includes('restore')) round.splice(dice.between(0, round.indexOf('restore')), 0, 'backUp')
    for (const kind of round) {
      await sleep(dice.between(300, 2000))
      if (isOver()) return
      household.assertAlive()
      journal.count(kind)
      await this[kind]()
      household.links.heal()
      journal.note('all links are up')
      // Sometimes the next trouble hits devices that have not found each other yet.
      if (dice.chance(0.25)) continue
      await household.connected()
      journal.note('all devices are connected')
    }
  }

  async kill(): Promise<void> {
    const { household, dice, journal } = this.#p
    const member = this.#anyDevice()
    if (dice.chance(0.3)) await this.#isolate(member, dice.between(500, 2000))
    journal.note(`${member.name} is killed`)
    await member.kill()
    await sleep(dice.between(0, 1500))
    await household.start(member)
    journal.note(`${member.name} runs again`)
  }

  async sleep(): Promise<void> {
    const { household, dice, journal } = this.#p
    const member = dice.pick(household.writers)
    const losesLinks = dice.chance(0.5)
    journal.note(`${member.name} sleeps${losesLinks ? ' and loses its connections' : ''}`)
    kill(member.pid, 'SIGSTOP')
    if (losesLinks) household.links.cut(member.name, 'reset')
    await sleep(dice.between(1500, 5000))
    kill(member.pid, 'SIGCONT')
    journal.note(`${member.name} wakes up`)
  }

  async cut(): Promise<void> {
    const { household, dice, journal } = this.#p
    const member = this.#anyDevice()
    const how = dice.pick(['reset', 'reset', 'silent'] as const)
    const others = dice
      .shuffled(household.othersOf(member))
      .slice(0, dice.pick([1, 2, 2]))
      .map(({ name }) => name)
    journal.note(`${member.name} is cut off from ${others.join(' and ')} (${how})`)
    household.links.cut(member.name, how, others)
    await sleep(dice.between(1500, 5000))
  }

  async pause(): Promise<void> {
    const { dice, journal } = this.#p
    const member = this.#anyDevice()
    await ask(member, (drive) => drive.pause())
    journal.note(`${member.name} is paused`)
    await sleep(dice.between(1500, 5000))
    if (dice.chance(0.5)) await this.#isolate(member, dice.between(500, 3000))
    await ask(member, (drive) => drive.resume())
    journal.note(`${member.name} has resumed`)
  }

  /** The laptop empties its cache, and the desktop collects garbage. The box would need two minutes for that. */
  async evict(): Promise<void> {
    const { household, journal } = this.#p
    const clean = async (member: Member, how: 'evict' | 'gc'): Promise<void> => {
      const result = await ask<object>(member, (drive) =>
        how === 'gc' ? drive.gc(undefined, { keepHistory: false }) : drive.evict('/'),
      ).then((report) => JSON.stringify(report), String)
      journal.note(`${member.name} has run ${how}: ${result}`)
    }
    await Promise.all([clean(household.desktop, 'gc'), clean(household.laptop, 'evict')])
  }

  async aside(): Promise<void> {
    const { household, dice, journal } = this.#p
    const [away, staying] = dice.shuffled(household.writers)
    // dfs refuses to set aside a device that it has heard from in the last five seconds.
    await this.#isolate(away, 5000)
    await until(`${staying.name} sets ${away.name} aside`, async () => {
      const { code, stderr } = await staying.tried('devices', 'aside', (await away.status()).device)
      journal.note(`${staying.name} sets ${away.name} aside: exit code ${code} ${stderr}`)
      // It may also refuse for a reason that waiting does not change, such as content that only the other device has.
      return !stderr.includes('a moment ago')
    })
    await sleep(dice.between(0, 1500))
  }

  async backUp(): Promise<void> {
    const { household, journal } = this.#p
    const member = this.#anyDevice()
    const path = `${member.store}-backup`
    await this.#whilePaused([member], async () => {
      await household.stop(member)
      await removeAll(path)
      await must('cp', ['-a', '--sparse=always', member.store, path])
      journal.note(`${member.name} is stopped and backed up`)
      await household.start(member)
    })
    this.#backup = { member, path }
  }

  /** All devices sync first, so the store that is rolled back holds no unique data, and any loss is a fault. */
  async restore(): Promise<void> {
    const { household, dice, journal, ticks } = this.#p
    const { member, path } = this.#backup!
    await this.#whilePaused(household.writers, async () => {
      await household.settle()
      await member.kill()
      await removeAll(member.store)
      renameSync(path, member.store)
      ticks.restored(member)
      journal.note(`${member.name} is restored from its backup`)
      if (dice.chance(0.5)) await this.#isolate(member, 0)
      await household.start(member)
    })
    // A restored store that reaches nobody waits ten seconds before it accepts writes.
    await sleep(dice.pick([0, 1000, 12_000]))
  }

  #anyDevice(): Member {
    const { household, dice } = this.#p
    return dice.pick([...household.writers, ...household.all])
  }

  async #isolate(member: Member, waitMs: number): Promise<void> {
    this.#p.journal.note(`${member.name} is cut off from all`)
    this.#p.household.links.cut(member.name, 'reset')
    await sleep(waitMs)
  }

  async #whilePaused(members: Member[], action: () => Promise<void>): Promise<void> {
    const people = this.#p.people.filter(({ member }) => members.includes(member))
    await Promise.all(people.map((person) => person.pause()))
    await action()
    for (const person of people) person.resume()
  }
}
