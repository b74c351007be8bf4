/**
 * A git repository that both devices work in. They share its main work tree, where they commit, switch branches and
 * stash. Each also has a linked work tree of its own, which it rebases.
 */
import { join } from 'node:path'
import type { Member } from '../../helpers/member.js'
import { must, run } from '../../helpers/run.js'
import type { App, Outcome, Step, Verdict } from './app.js'

export const LOCAL_FOLDER = 'node_modules'
const ENV = { PATH: process.env.PATH, GIT_CONFIG_GLOBAL: '/dev/null', GIT_CONFIG_NOSYSTEM: '1' }

const CREATE = `git init -q --template= -b main "$1"; cd "$1"
  git config user.name Ada; git config user.email ada@example.com; git config core.fsync all
  git config maintenance.auto false; echo ${LOCAL_FOLDER} >.gitignore; echo 1 >notes; git add .
  git commit -qm start; git branch side`
/** As git advises after a crash. */
const UNLOCK = `find .git \\( -name '*.lock' -o -name gc.pid -o -name packed-refs.new \\) -delete`
/** `git stash` ends with a reset to the HEAD that it has read. As on a local disk, that drops commits made meanwhile. */
const RESET_AWAY = `awk '/reset: moving to HEAD$/ && $1 != $2 { print $1 }' .git/logs/HEAD* |
  xargs -r git log --format=%s`
/** Git 2.39 retries and warns for ever if it cannot list a folder of a dead mount. The closed pipe ends it. */
const LIMIT_WARNINGS = 'exec 2> >(head -c 1M >&2)'
const SYNC = 'sync "$1/.git"'
const OWN_TREE = `[ -e "../tree-$4" ] || git worktree add -f -B "topic-$4" "../tree-$4" main; cd "../tree-$4"
  git rebase --quit 2>/dev/null || true; git checkout -qf "topic-$4"`

/** Each script runs in the main work tree, with a file name in $2, the step's tag in $3, and the device's name in $4. */
const SCRIPTS = {
  commits: `cat >"$2"; git add "$2"; git commit -m "$3"; ${SYNC}`,
  'commits in its work tree': `${OWN_TREE}; cat >"own-$2"; git add "own-$2"; git commit -m "$3"; ${SYNC}`,
  rebases: `${OWN_TREE}; git rebase -q -X theirs --empty=keep main`,
  'checks out main': 'git checkout -qf main',
  'checks out side': 'git checkout -qf side',
  stashes: `cat >notes; git stash push -m "$3"; ${SYNC}`,
  'collects garbage': 'git gc -q',
  'shows a prompt': 'git status --porcelain >/dev/null',
  'packs refs': 'git pack-refs --all',
  'installs packages': `mkdir -p ${LOCAL_FOLDER}/left-pad; cat >${LOCAL_FOLDER}/left-pad/index.js`,
}
const WEIGHTED = [...Object.keys(SCRIPTS), ...Array<string>(5).fill('commits')] as (keyof typeof SCRIPTS)[]

export class Repository implements App {
  readonly name = 'git'
  /** The tags of the commits and stashes that were made durable. A rebase changes ids, but keeps messages. */
  readonly #owed: string[] = []
  /** Devices on which git has failed, and may have left lock files. */
  readonly #failed = new Set<Member>()
  #running = 0

  async prepare(member: Member): Promise<void> {
    await member.dfs('local', 'add', LOCAL_FOLDER)
    await must('sh', ['-ec', CREATE, 'sh', member.at('repo')], { env: ENV })
  }

  async use(step: Step): Promise<void> {
    const { member, dice, tag } = step
    const what = dice.pick(WEIGHTED)
    const file = dice.pick(['a.txt', 'b.txt', `${member.name}.txt`])
    const input = `${tag} ${dice.letters(dice.pick([50, 30_000]))}\n`
    // Lock files are removed only while no other git is running.
    const unlocks = this.#running === 0 && this.#failed.delete(member)
    step.note(`git ${what}${unlocks ? ' after removing lock files' : ''}`)
    const script = `${LIMIT_WARNINGS}; cd "$1"; ${unlocks ? `${UNLOCK}; ` : ''}${SCRIPTS[what]}`
    const args = ['-ec', script, 'sh', member.at('repo'), file, tag, member.name]
    this.#running++
    const ran = await run('bash', args, { env: ENV, input }).finally(() => this.#running--)
    if (ran.code === 0 && ran.stdout.includes(tag)) this.#owed.push(tag)
    if (ran.code === 0) return
    this.#failed.add(member)
    throw new Error(`git: exit code ${ran.code} ${ran.stderr.split('\n').slice(0, 2).join(' ')}`)
  }

  /** Removes the lock files of failed gits, for which dfs waits a minute before it tidies the refs. Returns whether any git has failed. */
  async unlock(member: Member): Promise<boolean> {
    if (this.#failed.size > 0) await must('sh', ['-ec', UNLOCK], { env: ENV, cwd: member.at('repo') })
    return this.#failed.size > 0
  }

  async check({ dir }: Outcome): Promise<Verdict> {
    const git = (script: string) => run('sh', ['-ec', script], { env: ENV, cwd: join(dir, 'repo') })
    const faults: string[] = []
    for (const command of ['fsck --no-dangling', 'gc -q', 'log --all --oneline']) {
      const { code, stdout, stderr } = await git(`git ${command}`)
      if (code !== 0) faults.push(`git ${command} fails: ${`${stderr}${stdout}`.trim().slice(0, 1000)}`)
    }
    const { stdout: subjects } = await git(`git log --all --format=%s; git stash list; ${RESET_AWAY}`)
    for (const tag of this.#owed) if (!subjects.includes(tag)) faults.push(`${tag} no ref leads to its commit`)
    return { checked: this.#owed.length, faults }
  }
}
