/** A git repository in which both devices commit to one branch. */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Member } from '../../helpers/member.js'
import { must, run } from '../../helpers/run.js'
import type { App, Outcome, Step, Verdict } from './app.js'
import { Ledger } from './ledger.js'
import type { Ticks } from './ticks.js'

const HEADS = 'repo/.git/refs/heads/'
const BRANCH = `${HEADS}main`
const ENV = { PATH: process.env.PATH, GIT_CONFIG_GLOBAL: '/dev/null', GIT_CONFIG_NOSYSTEM: '1' }

const CREATE = `git init -q --template= -b main "$1"; cd "$1"
  git config user.name Ada; git config user.email ada@example.com; git config core.fsync all
  git config core.abbrev 40; git config maintenance.auto false; git commit -q --allow-empty -m start`
const COMMIT = 'cd "$1"; cat > "$2"; git add "$2"; git commit -m "$3"; sync .git/refs/heads'
const UNLOCK = 'cd "$1/.git"; rm -f index.lock HEAD.lock refs/heads/main.lock'

export class Repository implements App {
  readonly name = 'git'
  readonly #ledger = new Ledger()
  readonly #ticks: Ticks
  /** Devices on which a commit has failed, and may have left lock files. */
  readonly #failed = new Set<Member>()
  #running = 0

  constructor(ticks: Ticks) {
    this.#ticks = ticks
  }

  async prepare(member: Member): Promise<void> {
    await must('sh', ['-ec', CREATE, 'sh', member.at('repo')], { env: ENV })
  }

  async use(step: Step): Promise<void> {
    const { member, dice, tag } = step
    const file = dice.pick(['a.txt', 'b.txt', `${member.name}.txt`])
    const input = `${tag} ${dice.letters(dice.pick([50, 30_000]))}\n`
    // As git advises, lock files are removed only while no other git is running.
    const unlocks = this.#running === 0 && this.#failed.delete(member)
    step.note(`git commits ${file}${unlocks ? ' after removing lock files' : ''}`)
    const args = ['-ec', unlocks ? `${UNLOCK}; ${COMMIT}` : COMMIT, 'sh', member.at('repo'), file, tag]
    this.#running++
    const [ran, span] = await this.#ticks
      .around(member, () => run('sh', args, { env: ENV, input }))
      .finally(() => this.#running--)
    const id = /^\[main .*?([0-9a-f]{40})\]/.exec(ran.stdout)?.[1]
    const isSynced = ran.code === 0 && id !== undefined
    // A commit keeps its ancestors, so it replaces only a commit that arrives while it moves the branch.
    this.#ledger.add({ tag, subject: BRANCH, span, replaced: '', text: id ?? tag, ownText: id ?? tag, isSynced })
    if (isSynced) return step.note(`git made ${id}`)
    this.#failed.add(member)
    throw new Error(`git: exit code ${ran.code} ${ran.stderr.split('\n').slice(0, 2).join(' ')}`)
  }

  async check({ dir, files, copies }: Outcome): Promise<Verdict> {
    const heads = files
      .filter((path) => path.startsWith(HEADS))
      .map((path) => ({ path, id: readFileSync(join(dir, path), 'utf8').trim() }))
    // git complains about the names of conflict copies, so they are given to it by id.
    for (const { path } of heads) if (path !== BRANCH) rmSync(join(dir, path))
    const faults: string[] = []
    const histories: { path: string; objects: string }[] = []
    for (const { path, id } of heads) {
      // This reads every commit, tree and file of the history.
      const args = ['--git-dir', join(dir, 'repo/.git'), 'rev-list', '--verify-objects', id, '--']
      const { code, stdout, stderr } = await run('git', args, { env: ENV })
      if (code === 0) histories.push({ path, objects: stdout })
      else if (path === BRANCH) faults.push(`git cannot read the history of ${path}: ${stderr.trim()}`)
    }
    const owed = this.#ledger.owed()
    for (const { tag, text } of owed) {
      const holders = histories.filter(({ objects }) => objects.includes(text)).map(({ path }) => path)
      if (holders.some((path) => path === BRANCH || copies.has(path))) continue
      faults.push(
        holders.length > 0
          ? `${tag} its commit is only in ${holders.join(', ')}, which dfs conflicts omits`
          : `${tag} its commit ${text} is in no readable history`,
      )
    }
    return { checked: owed.length, faults }
  }
}
