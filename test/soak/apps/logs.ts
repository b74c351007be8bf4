/** Log files that shells append to, either opening them for each line or keeping them open. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Member } from '../../helpers/member.js'
import { must } from '../../helpers/run.js'
import type { App, Outcome, Step, Verdict } from './app.js'
import { Session } from './session.js'

/** Only the first exists at the start, so both devices may create the second. */
const LOGS = ['logs/old.log', 'logs/new.log']

export class Logs implements App {
  readonly name = 'lines'
  readonly #synced: { tag: string; line: string }[] = []
  readonly #shells = new Map<Member, { path: string; session: Session }>()

  async prepare(member: Member): Promise<void> {
    await must('sh', ['-ec', 'mkdir "${1%/*}"; echo start >> "$1"', 'sh', member.at(LOGS[0])])
  }

  async use(step: Step): Promise<void> {
    const { member, dice, tag } = step
    const line = `${tag} ${dice.letters(dice.between(5, 200))}`
    const wanted = dice.pick(LOGS)
    const staysOpen = dice.chance(0.5)
    const { path, session } = this.#shells.get(member) ?? {
      path: wanted,
      session: new Session('exec sh -e 3>> "$1"', [member.at(wanted)], 'echo'),
    }
    this.#shells.set(member, { path, session })
    step.note(`>> ${path}${staysOpen ? ', which stays open' : ''}`)
    try {
      // dd calls fsync on the shell's own descriptor; sync(1) would open the name again.
      await session.send(`echo '${line}' >&3; dd if=/dev/null conv=fsync status=none >&3`)
    } catch (error) {
      await this.quit(member)
      throw error
    }
    this.#synced.push({ tag, line })
    if (!staysOpen) await this.quit(member)
  }

  async quit(member: Member): Promise<void> {
    await this.#shells.get(member)?.session.close()
    this.#shells.delete(member)
  }

  async check({ dir, files, copies }: Outcome): Promise<Verdict> {
    const contents = files
      .filter((path) => path.startsWith('logs/'))
      .map((path) => ({ path, lines: readFileSync(join(dir, path), 'utf8').split('\n') }))
    const faults = this.#synced.flatMap(({ tag, line }) => {
      const holders = contents.filter(({ lines }) => lines.includes(line)).map(({ path }) => path)
      if (holders.some((path) => LOGS.includes(path) || copies.has(path))) return []
      if (holders.length === 0) return [`${tag} its line is in no log`]
      return [`${tag} its line is only in ${holders.join(', ')}, which dfs conflicts omits`]
    })
    return { checked: this.#synced.length, faults }
  }
}
