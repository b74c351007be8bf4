/** Text files that are saved by vim, sed -i and rsync, and appended to by shells. */
import { readFileSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { Member } from '../../helpers/member.js'
import { must, run } from '../../helpers/run.js'
import type { App, Outcome, Step, Verdict } from './app.js'
import type { Dice } from './dice.js'
import { Ledger, type Span } from './ledger.js'
import type { Ticks } from './ticks.js'

/** Each folder holds one document. Where there are two names, they begin as hard links. */
const DOCUMENTS = [
  ['docs/todo/todo.txt'],
  ['docs/linked/plan.txt', 'docs/linked/twin.txt'],
  ['docs/pinned-file/notes.txt'],
  ['docs/pinned-folder/report.txt'],
]
/** The paths that the laptop pins. */
export const PINS = ['docs/pinned-file/notes.txt', 'docs/pinned-folder']

const STARTED = '-- the program starts --\n'
const FROM_THE_START: Span = { writer: 'start', tick: -1, before: new Map(), after: new Map() }

/** Scripts get the file's name as $1, a new line as $2, and a local file with a whole new text as $3. */
interface Editor {
  name: string
  script: string
  result?(old: string, line: string, whole: string): string
}

/**
 * If the file changes under it, vim asks whether to write, and reads the answer from its standard error. Given none, it
 * exits with 0 and has not written, so success needs an exit code of its own.
 */
function vim(...commands: string[]): string {
  const options = [...commands, 'w', "execute 'cquit' &modified ? 1 : 42"].map((command) => `-c "${command}"`)
  return `vim -u NONE -i NONE -N -es --cmd "set backupskip=" ${options.join(' ')} "$1" 2> /dev/null; test $? = 42`
}

const withoutFirstLine = (text: string): string => text.slice(text.indexOf('\n') + 1)

const EDITORS: Editor[] = [
  { name: 'vim', script: vim("call append('$', '$2')"), result: (old, line) => old + line },
  {
    name: 'vim in place',
    script: vim('set backupcopy=yes', "call setline(1, '$2')"),
    result: (old, line) => line + withoutFirstLine(old),
  },
  { name: 'sed -i', script: 'test -s "$1" && sed -i "1i $2" "$1"', result: (old, line) => line + old },
  { name: 'rsync', script: 'rsync -I "$3" "$1"', result: (_old, _line, whole) => whole },
  { name: 'rsync --inplace', script: 'rsync -I --inplace "$3" "$1"', result: (_old, _line, whole) => whole },
  { name: '>>', script: 'echo "$2" >> "$1"' },
]

export class Documents implements App {
  readonly name = 'texts'
  readonly #ledger = new Ledger()
  readonly #ticks: Ticks
  readonly #scratch: string

  constructor(ticks: Ticks, scratch: string) {
    this.#ticks = ticks
    this.#scratch = scratch
  }

  async prepare(member: Member, dice: Dice): Promise<void> {
    for (const [index, [path, link]] of DOCUMENTS.entries()) {
      const tag = `start#${index}:`
      const text = textOf(tag, dice)
      await must('sh', ['-ec', 'mkdir -p "${1%/*}"; cat > "$1"; sync "$1"', 'sh', member.at(path)], { input: text })
      if (link) await must('ln', [member.at(path), member.at(link)])
      this.#ledger.add({ tag, subject: dirname(path), span: FROM_THE_START, text, ownText: text, isSynced: true })
    }
  }

  async use(step: Step): Promise<void> {
    const { member, dice, tag } = step
    const path = dice.pick(dice.pick(DOCUMENTS))
    const editor = dice.pick(EDITORS)
    const line = `${tag} ${dice.letters(dice.between(5, 60))}`
    const whole = `${line}\n${textOf(tag, dice)}`
    const source = join(this.#scratch, `${member.name}-source.txt`)
    writeFileSync(source, whole)
    // One shell reads and saves, so both use the same mount even if the device remounts in between. ls fails where
    // test -e would take an error for a missing file.
    const script = `cd "$4"; names=$(ls); if echo "$names" | grep -qxF "$1"; then cat "$1"; fi; printf %s "$5"
      { ${editor.script}; } >&2 || exit; sync "$1" ${editor.result ? '.' : ''}`
    const args = [basename(path), line, source, member.at(dirname(path)), STARTED]
    step.note(`${editor.name} ${path}`)
    const [ran, span] = await this.#ticks.around(member, () => run('sh', ['-ec', script, 'sh', ...args]))
    if (ran.stdout.endsWith(STARTED)) {
      const old = ran.stdout.slice(0, -STARTED.length)
      const ownText = `${line}\n`
      // vim and sed complete a last line that an interrupted save has cut off.
      const isWhole = old === '' || old.endsWith('\n')
      const text = editor.result && isWhole && old !== '' ? editor.result(old, ownText, whole) : ownText
      const replaced = editor.result && { replaced: old }
      this.#ledger.add({ tag, subject: dirname(path), span, ...replaced, text, ownText, isSynced: ran.code === 0 })
      step.note(`${path} had ${old.length} bytes: ${tagsIn(old)}`)
    }
    if (ran.code !== 0) throw new Error(`${editor.name} ${path}: exit code ${ran.code} ${ran.stderr}`)
  }

  async check({ dir, files, copies }: Outcome): Promise<Verdict> {
    const owed = this.#ledger.owed()
    const faults = owed.flatMap(({ tag, subject, text }) => {
      const contents = files
        .filter((path) => dirname(path) === subject)
        .map((path) => ({ path, content: readFileSync(join(dir, path), 'utf8') }))
      const holders = contents.filter(({ content }) => content.includes(text)).map(({ path }) => path)
      const counts = (path: string): boolean =>
        DOCUMENTS.flat().includes(path) ||
        copies.has(path) ||
        (this.#ledger.wasInterrupted(subject) && !path.includes('(conflict'))
      if (holders.some(counts)) return []
      if (holders.length > 0) return [`${tag} its text is only in ${holders.join(', ')}, which dfs conflicts omits`]
      const listing = contents.map(({ path, content }) => `${basename(path)} (${content.length}) ${tagsIn(content)}`)
      return [`${tag} its text (${text.length} bytes: ${tagsIn(text)}) is lost; ${subject} has ${listing.join('; ')}`]
    })
    return { checked: owed.length, faults }
  }
}

/** Small texts travel inside log entries, and large ones as several chunks. */
function textOf(tag: string, dice: Dice): string {
  const lines = dice.pick([3, 3, 300, 4000])
  return Array.from({ length: lines }, () => `${tag} ${dice.letters(60)}\n`).join('')
}

function tagsIn(text: string): string {
  return [...new Set(text.match(/\w+#\d+:/g))].join(' ')
}
