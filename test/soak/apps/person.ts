/** A simulated user who runs programs on one device, one after the other. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Member } from '../../helpers/member.js'
import type { App } from './app.js'
import type { Dice } from './dice.js'
import type { Journal } from './journal.js'

const MAX_PAUSE_MS = 700
/** Far longer than any trouble or any timeout of dfs. */
const HANG_MS = 90_000

export class Person {
  readonly member: Member
  readonly #apps: readonly App[]
  readonly #dice: Dice
  readonly #journal: Journal
  #steps = 0
  #current: Promise<void> = Promise.resolve()
  #isPaused = false

  /** An app that is listed several times in `apps` is used more often. */
  constructor(member: Member, apps: readonly App[], dice: Dice, journal: Journal) {
    this.member = member
    this.#apps = apps
    this.#dice = dice
    this.#journal = journal
  }

  /** Works for as long as `takeStep` grants another step. */
  async work(takeStep: () => boolean, signal: AbortSignal): Promise<void> {
    while (takeStep()) {
      await sleep(this.#dice.between(0, MAX_PAUSE_MS))
      while (this.#isPaused || this.member.pid === 0) {
        if (signal.aborted) return
        await sleep(50)
      }
      await (this.#current = this.#step())
    }
  }

  /** Finishes the current step and closes all programs. */
  async pause(): Promise<void> {
    this.#isPaused = true
    // A step that hangs has already ended the seed.
    await this.#current.catch(() => undefined)
    for (const app of new Set(this.#apps)) await app.quit?.(this.member)
    this.#journal.note(`all programs on ${this.member.name} are closed`)
  }

  resume(): void {
    this.#isPaused = false
  }

  async #step(): Promise<void> {
    const app = this.#dice.pick(this.#apps)
    const tag = `${this.member.name}#${++this.#steps}:`
    const note = (text: string): void => this.#journal.note(`${tag} ${text}`)
    const step = { member: this.member, dice: this.#dice.fork(), tag, note }
    const used = app.use(step).then(
      () => 'done',
      (error: Error) => {
        this.#journal.count('failed steps')
        return `failed: ${error.message.slice(0, 300)}`
      },
    )
    const result = await Promise.race([used, sleep(HANG_MS, undefined, { ref: false })])
    if (result === undefined) throw new Error(`${tag} the program has hung for ${HANG_MS / 1000} s`)
    note(result)
  }
}
