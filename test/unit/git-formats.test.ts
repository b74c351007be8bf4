/** The parsers for the files of a git directory. network/git tests them on the files that git writes. */
import test from 'brittle'
import { digestOfIndex, foldersInIndex, packedRefsIn, Reflog, tipIn } from '../../lib/git/formats.js'
import { MAX_PACKED_NAMES, MAX_REF_DEPTH, MAX_TRACKED_FOLDER_BYTES } from '../../lib/git/limits.js'
import { headInTable } from '../../lib/git/reftables.js'
import { mutated, textOf } from '../helpers/fuzzing.js'
import fc from '../helpers/properties.js'

const noPause = () => undefined
const id = (digit: string) => digit.repeat(40)
const line = (from: string, to: string, sec: number) => `${id(from)} ${id(to)} A <a@b> ${sec} +0000\tmessage\n`

test('a tip is outdated only if every device that had it has moved on', async (t) => {
  const left = async (tip: string, ...logs: string[]) => (await Reflog.of(logs, noPause)).hasLeft(id(tip))
  const base = line('0', 'a', 1)
  t.ok(await left('a', base + line('a', 'b', 2), base + line('a', 'c', 2)))
  t.absent(await left('b', base + line('a', 'b', 2), base + line('a', 'c', 3)))
  t.absent(await left('a', base + line('a', 'b', 1) + line('b', 'a', 1)), 'a reset has returned to it')
  t.absent(await left('a', line('a', 'b', 2) + line('b', 'a', 3)), 'also if its first line has expired')
  t.absent(await left('b', line('a', 'b', 2) + line('a', 'b', 3) + line('b', 'c', 4)), 'two devices have pulled it')
  t.absent(await left('a', ''), 'there is no reflog')
})

test('a ref cannot lead out of its folder', async (t) => {
  const packed = await packedRefsIn(`# pack-refs\n${id('a')} refs/tags/v1\n^${id('b')}\n`, noPause)
  t.alike([...packed!.tips], [['refs/tags/v1', id('a')]])
  const tooLarge = [`refs/${'a'.repeat(256)}`, `refs${'/a'.repeat(MAX_REF_DEPTH)}`]
  for (const ref of ['refs/../config', 'refs//a', 'hooks/pre-commit', 'refs/a\0', 'refs/a.lock', ...tooLarge])
    t.is(await packedRefsIn(`${id('a')} ${ref}\n`, noPause), undefined, JSON.stringify(ref.slice(0, 20)))
  t.is(tipIn('ref: refs/heads/main\n'), undefined)
})

test('any text can be read as a ref, as packed-refs and as a reflog', async (t) => {
  const name = textOf(['a', 'ä', '/', '/b', '.', '..', '.lock', ' (conflict, x)', '\0', '\r'], 6)
  const ref = name.map((name) => `${id('a')} refs/${name}\n`)
  const noise = textOf([id('a'), id('b'), ' ', '> ', '1', '\n', '^', '#', line('a', 'b', 1)], 12)
  const check = fc.property(fc.array(fc.oneof(ref, noise), { maxLength: 3 }), async (parts) => {
    const text = parts.join('')
    const refs = [...((await packedRefsIn(text, noPause))?.tips ?? [])]
    const tips = [...refs.map(([, tip]) => tip), ...(await Reflog.of([text], noPause)).tips, tipIn(text) ?? id('a')]
    const names = refs.flatMap(([ref]) => ref.split('/'))
    return tips.every((tip) => /^[ab]{40}$/.test(tip)) && !names.some((name) => /^$|^\.|\.lock$|[ \0]/.test(name))
  })
  await fc.assert(check, { numRuns: 1000 })
  t.pass()
})

test('very long lines take linear time', async (t) => {
  for (const filler of [' ', '\n', '/', '/a', '> ', '1', '.lock']) {
    for (const start of [id('a'), `${id('a')} refs/`, `${id('a')} ${id('b')} `]) {
      const text = `${start}${filler.repeat(2e6)}\0`
      if (tipIn(text) || (await packedRefsIn(text, noPause))) t.fail(filler)
      t.ok((await Reflog.of([text], noPause)).tips.length <= 1)
    }
  }
})

test('each tip of a long reflog is looked up in constant time', async (t) => {
  const tip = (n: number) => n.toString(16).padStart(40, '0')
  const lines = Array.from({ length: 100_000 }, (_, n) => `${tip(n)} ${tip(n + 1)} A <a@b> ${n} +0000`)
  let pauses = 0
  const log = await Reflog.of([lines.join('\n')], () => void pauses++)
  t.is(log.tips.filter((one) => log.lists(one) && log.hasLeft(one)).length, lines.length - 1)
  t.is(pauses, lines.length)
})

test('packed-refs is given up at its limit', async (t) => {
  const folders = '/a'.repeat(MAX_REF_DEPTH - 2)
  const text = Array.from({ length: 50_000 }, (_, n) => `${id('a')} refs/${n}${folders}\n`).join('')
  let lines = 0
  t.is(await packedRefsIn(text, () => void lines++), undefined)
  t.ok(lines <= MAX_PACKED_NAMES / (MAX_REF_DEPTH - 1))
})

/** An index of version 4. Each entry drops up to 127 bytes from the path before it, and adds others. */
function indexOf(entries: [dropped: number, added: string][]): Buffer {
  const body = entries.map(([dropped, added]) => `${'\0'.repeat(62)}${String.fromCharCode(dropped)}${added}\0`)
  return Buffer.from(`DIRC\0\0\0\x04\xff\xff\xff\xff${body.join('')}`, 'latin1')
}

test('any bytes can be read as an index, and its folders are inside the work tree', async (t) => {
  const entries = fc.array(fc.tuple(fc.nat(2), textOf(['a', 'b/', '/', '../', '.'], 5)), { maxLength: 6 })
  const indexes = entries.chain((list) => mutated(indexOf([[0, 'a/b/c'], ...list])))
  const check = fc.property(indexes, fc.constantFrom(2, 3, 4, 4, 4), async (index, version) => {
    index[7] = version
    await digestOfIndex(index, 20, noPause)
    let steps = 0
    const folders = [...(await foldersInIndex(index, 20, () => void steps++))]
    const isInOrder = (path: string, i: number) =>
      !path.includes('/') || folders.slice(0, i).includes(path.slice(0, path.lastIndexOf('/')))
    const names = folders.flatMap((path) => path.split('/'))
    return steps <= index.length / 62 && folders.every(isInOrder) && !names.some((name) => /^\.{0,2}$/.test(name))
  })
  await fc.assert(check, { numRuns: 1000 })
  t.pass()
})

test('the compressed paths of an index cannot multiply the work or the memory', async (t) => {
  const deep: [number, string] = [0, `${'a/'.repeat(2000)}000000/f`]
  const same = await foldersInIndex(indexOf([deep, ...Array<[number, string]>(100_000).fill([1, 'g'])]), 20, noPause)
  t.is(same.size, 2001)
  const others = Array.from({ length: 100_000 }, (_, n): [number, string] => [8, `${100_000 + n}/f`])
  const many = await foldersInIndex(indexOf([deep, ...others]), 20, noPause)
  t.ok(many.size > 2001 && many.size * 4000 <= MAX_TRACKED_FOLDER_BYTES)
})

test('HEAD is found behind a pseudoref in a reftable, and any bytes can be read as one', async (t) => {
  const records = `\0\x51AUTO_MERGE\0${'i'.repeat(20)}\0\x23HEAD\x03\x0crefs/heads/x`
  const table = Buffer.from(`REFT\x01${'\0'.repeat(19)}r\0\0\0${records}\0\0\x1c\0\x01`, 'latin1')
  table[27] = table.length
  t.is(headInTable(table), 'refs/heads/x')
  await fc.assert(
    fc.property(mutated(table), (bytes) => (headInTable(bytes)?.length ?? 0) <= bytes.length),
    { numRuns: 1000 },
  )
})
