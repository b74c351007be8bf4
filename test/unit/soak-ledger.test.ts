/** The ledger of npm run soak -- apps excuses a lost text only if a device that had seen it replaced it. */
import test from 'brittle'
import { Ledger, type Save, type Span } from '../soak/apps/ledger.js'

/**
 * A save at its writer's tick 10. Its device had the other writer's ticks up to `before` when the save began, and up to
 * `after` when it ended.
 */
function save(writer: 'a' | 'b', [before, after]: [number, number], rest: Partial<Save> = {}): Save {
  const other = writer === 'a' ? 'b' : 'a'
  const span: Span = { writer, tick: 10, before: new Map([[other, before]]), after: new Map([[other, after]]) }
  const ownText = `by ${writer}\n`
  const text = `old\n${ownText}`
  return { tag: writer, subject: 'notes', span, replaced: 'old\n', text, ownText, isSynced: true, ...rest }
}

function owed(...saves: Save[]): string[] {
  const ledger = new Ledger()
  for (const one of saves) ledger.add(one)
  return ledger.owed().map(({ text }) => text)
}

const BOTH = ['old\nby a\n', 'old\nby b\n']

test('ledger: saves on devices that were apart are both owed', (t) => {
  t.alike(owed(save('a', [9, 9]), save('b', [9, 9])), BOTH)
})

test('ledger: a text that a program read and replaced is not owed, whichever was recorded first', (t) => {
  const saves = [save('a', [0, 0]), save('b', [11, 11], { replaced: 'old\nby a\n', text: 'new\n' })]
  t.alike(owed(...saves), ['new\n'])
  t.alike(owed(...saves.reverse()), ['new\n'])
})

test('ledger: a text that had arrived but was not in the replaced file is still owed', (t) => {
  t.alike(owed(save('a', [0, 0]), save('b', [11, 12])), BOTH)
})

test('ledger: a text that arrives during another save is excused, and that save owes only its own line', (t) => {
  t.alike(owed(save('a', [0, 0]), save('b', [9, 10])), ['by b\n'])
  t.alike(owed(save('a', [0, 0]), save('b', [10, 11])), ['by b\n'])
})

test('ledger: appends and saves of other documents excuse nothing', (t) => {
  const append = save('b', [9, 11])
  delete append.replaced
  t.alike(owed(save('a', [0, 0]), append), ['old\nby a\n', 'by b\n'])
  t.alike(owed(save('a', [0, 0]), save('b', [9, 11], { subject: 'plan', replaced: 'old\nby a\n' })), BOTH)
})

test('ledger: a save without a successful fsync is not owed', (t) => {
  t.alike(owed(save('a', [0, 0], { isSynced: false })), [])
})
