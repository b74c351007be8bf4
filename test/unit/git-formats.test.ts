/** The parsers for the files of a git directory. network/git tests them on the files that git writes. */
import test from 'brittle'
import { hasLeft, movesIn, packedRefsIn, pathsInIndex, tipIn } from '../../lib/git/formats.js'
import fc from '../helpers/properties.js'

const id = (digit: string) => digit.repeat(40)
const line = (from: string, to: string, sec: number) => `${id(from)} ${id(to)} A <a@b> ${sec} +0000\tmessage\n`

test('a tip is outdated only if every device that had it has moved on', (t) => {
  const left = (tip: string, ...logs: string[]) => hasLeft(movesIn(...logs), id(tip))
  const base = line('0', 'a', 1)
  t.ok(left('a', base + line('a', 'b', 2), base + line('a', 'c', 2)))
  t.absent(left('b', base + line('a', 'b', 2), base + line('a', 'c', 3)))
  t.absent(left('a', base + line('a', 'b', 1) + line('b', 'a', 1)), 'a reset has returned to it')
  t.absent(left('a', line('a', 'b', 2) + line('b', 'a', 3)), 'also if its first line has expired')
  t.absent(left('b', line('a', 'b', 2) + line('a', 'b', 3) + line('b', 'c', 4)), 'two devices have pulled it')
  t.absent(left('a', ''), 'there is no reflog')
})

test('a ref cannot lead out of its folder', (t) => {
  t.alike([...packedRefsIn(`# pack-refs\n${id('a')} refs/tags/v1\n^${id('b')}\n`)!], [['refs/tags/v1', id('a')]])
  for (const ref of ['refs/../config', 'refs//a', 'hooks/pre-commit', 'refs/a\0', `refs/${'a'.repeat(256)}`])
    t.is(packedRefsIn(`${id('a')} ${ref}\n`), undefined, JSON.stringify(ref.slice(0, 20)))
  t.is(tipIn('ref: refs/heads/main\n'), undefined)
})

test('any bytes can be read as an index', (t) => {
  const bytes = fc.array(fc.constantFrom(0, 1, 0x2f, 0x40, 0x61, 0x80, 0xff), { maxLength: 600, size: 'max' })
  const check = fc.property(fc.integer({ min: 2, max: 4 }), bytes, (version, body) => {
    const index = Buffer.concat([Buffer.from('DIRC'), Buffer.from([0, 0, 0, version, 255, 255, 255, 255, ...body])])
    return [...pathsInIndex(index, 20)].length <= body.length / 62
  })
  fc.assert(check)
  t.pass()
})
