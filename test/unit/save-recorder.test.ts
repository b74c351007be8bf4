/** Which sequences of calls count as a save, and how facts are encoded. */
import test from 'brittle'
import { decodeFacts, encodeFacts, REASONS, type Facts } from '../../lib/log/facts.js'
import type { CreateOp, RenameOp, UnlinkOp } from '../../lib/log/ops.js'
import { Inode, S_IFREG } from '../../lib/tree/inode.js'
import { Program, SAVE_GAP_SECONDS, SaveRecorder } from '../../lib/tree/save-recorder.js'
import { Reader, Writer } from '../../lib/util/codec.js'

/** A folder that has the old file `f`. Plays calls such as `mv a b`, and returns the successions that they record. */
function successions(script: string): string[] {
  const recorder = new SaveRecorder()
  const found: string[] = []
  let [sec, lastIno, program] = [1000, 1, new Program()]
  const newFile = (): Inode =>
    Object.assign(new Inode(++lastIno), { mode: S_IFREG, nlink: 1, size: 1, mtime: sec, ctime: sec })
  const files = new Map([['f', newFile()]])
  for (const [call, a, b] of script.split('; ').map((line) => line.split(' '))) {
    const file = call === 'write' ? newFile() : files.get(a)!
    const op = { parent: 1, name: Buffer.from(a ?? ''), ino: file?.ino, time: { sec, nsec: 0 } } as CreateOp
    if (call === 'read') program.opened(file.ino)
    else if (call === 'wait') sec += SAVE_GAP_SECONDS + 1
    else if (call === 'exit') program = new Program()
    else if (call === 'backdate') file.mtime = 0
    else if (call === 'date') recorder.dating(file.ino)
    else if (call === 'write') {
      recorder.creating(Object.assign(op, { type: 'create', mode: S_IFREG }), program)
      files.set(a, file)
    } else if (call === 'rm') {
      recorder.unlinking(op as unknown as UnlinkOp, file)
      files.delete(a)
    } else {
      const [over, exchange] = [files.get(b), call === 'swap']
      Object.assign(op, { type: 'rename', newParent: 1, newName: Buffer.from(b), exchange })
      recorder.renaming(op as unknown as RenameOp, file, over, program)
      files.delete(a)
      files.set(b, file)
      if (exchange) files.set(a, over!)
    }
    if (op.facts?.succession) found.push(`${op.facts.succession.isSave ? 'saves' : 'replaces'} ${b ?? a}`)
  }
  return found
}

const CASES: [title: string, script: string, ...expected: string[]][] = [
  ['a temporary file', 'read f; write t; mv t f', 'saves f'],
  ['a backup with any name', 'read f; mv f anything; write f', 'saves f'],
  ['removing and creating', 'read f; rm f; write f', 'saves f'],
  ['an exchange', 'read f; write t; swap t f', 'saves f'],
  ['a script that ends with mv', 'read f; write t; exit; mv t f', 'saves f'],
  ['a second save without reading', 'read f; write t; mv t f; wait; write t; mv t f', 'saves f', 'saves f'],
  ['a document that the editor has begun', 'write g; wait; mv g g~; write g', 'saves g'],
  ['a backup that replaces the last one', 'read f; mv f b; write f; rm b; mv f b; write f', 'saves f', 'saves f'],
  ['a download', 'read f; exit; write t; mv t f', 'replaces f'],
  ['a copy with its own date', 'read f; write t; backdate t; mv t f', 'replaces f'],
  ['a copy of a file that was just written', 'read f; write t; date t; mv t f', 'replaces f'],
  ['a second download by one process', 'write g; wait; rm g; write g', 'replaces g'],
  ['an exchange by another program', 'write t; exit; swap t f', 'replaces f'],
  ['an exporter with one temporary name', 'write t; mv t a; write t; mv t b', 'replaces t'],
  ['an editor with one temporary name', 'read f; write t; mv t f; write t', 'saves f'],
  ['a later namesake', 'read f; mv f filed; wait; write f'],
  ['an existing document', 'read f; write g; wait; mv g f'],
  ['renumbering', 'write e; exit; mv f g; mv e f'],
]

for (const [title, script, ...expected] of CASES)
  test(`${title}: ${expected.join(', ') || 'no succession'}`, (t) => t.alike(successions(script), expected))

function decoded(bytes: Buffer): Facts {
  const reader = new Reader(bytes)
  return decodeFacts(reader, () => reader.uint())
}

function encoded(facts: Facts): Buffer {
  const writer = new Writer()
  encodeFacts(writer, facts, (id) => writer.uint(id))
  return writer.take()
}

test('facts keep their encoding', (t) => {
  const succession = { ino: 7, predecessor: 5, isSave: true }
  const all: Facts = { succession, reason: 'moved-save', source: { ino: 3, version: 4 }, isClosed: true }
  t.alike([...encoded(all)], [31, 7, 5, 5, 3, 4])
  const others: Facts[] = [{ succession: { ...succession, isSave: false } }, { isClosed: true }, { reason: 'resync' }]
  const pair = { journal: { ino: 1, version: 2 }, database: { ino: 3, version: 4 } }
  const paired: Facts = { pairs: [pair, { ...pair, parting: 'removed' }] }
  t.alike([...encoded(paired)], [32, 2, 0, 1, 2, 3, 4, 2, 1, 2, 3, 4])
  for (const facts of [all, paired, ...others]) t.alike(decoded(encoded(facts)), facts)
})

test('an unknown flag, an unknown reason, a save without a succession and invalid pairs are refused', async (t) => {
  for (const bytes of [[128, 1], [4, REASONS.length], [2], [32, 0], [32, 65], [32, 1, 3, 1, 2, 3, 4]])
    await t.exception(() => decoded(Buffer.from(bytes)), /malformed/)
})
