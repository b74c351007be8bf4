/** A folder that is marked as whole. Each step adds a record and its index entry, and rewrites a file that all steps share. */
import { dirname } from 'node:path'
import type { Member } from '../../helpers/member.js'
import { must } from '../../helpers/run.js'
import type { App, Outcome, Step, Verdict } from './app.js'

const CREATE = 'mkdir "$1"; cd "$1"; mkdir records index; touch .dfs-whole state'
const ADD = 'cd "$1"; for file in "records/$2" "index/$2" state; do echo "$2" >"$file"; done; sync state .'

export class Profile implements App {
  readonly name = 'profile'
  readonly #owed: string[] = []

  async prepare(member: Member, dice: Step['dice']): Promise<void> {
    await must('sh', ['-ec', CREATE, 'sh', member.at('profile')])
    await this.use({ member, dice, tag: 'first', note() {} })
  }

  async use(step: Step): Promise<void> {
    step.note('adds a record to the profile')
    await must('sh', ['-ec', ADD, 'sh', step.member.at('profile'), step.tag])
    this.#owed.push(step.tag)
  }

  check({ files, copies }: Outcome): Promise<Verdict> {
    const folders = files.filter((file) => file.endsWith('/.dfs-whole')).map((file) => dirname(file))
    const isWhole = (tag: string): boolean =>
      folders.some((folder) => ['records', 'index'].every((part) => files.includes(`${folder}/${part}/${tag}`)))
    const faults = [
      ...this.#owed
        .filter((tag) => !isWhole(tag))
        .map((tag) => `${tag} no version of the profile has both of its files`),
      ...[...copies]
        .filter((copy) => copy.startsWith('profile/'))
        .map((copy) => `${copy} was merged without saving a version`),
    ]
    return Promise.resolve({ checked: this.#owed.length, faults })
  }
}
