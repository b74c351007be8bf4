import test from 'brittle'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mergeTexts } from '../../lib/text-merge/three-way.js'
import { IS_LONG } from '../helpers/long.js'
import { need } from '../helpers/programs.js'
import fc from '../helpers/properties.js'
import { scratchDir } from '../helpers/scratch.js'

/** Blank lines and braces repeat, as in source code. */
const line = fc.oneof(
  { weight: 3, arbitrary: fc.uuid().map((id) => `${id}\n`) },
  { weight: 1, arbitrary: fc.constantFrom('\n', '}\n', 'ä\r\n') },
)
const edits = fc.array(fc.tuple(fc.nat(), fc.nat(2), fc.array(line, { maxLength: 2 })), { minLength: 1, maxLength: 3 })
const lines = fc.array(line, { minLength: 10, maxLength: 40, size: 'max' })

test('a clean merge equals that of git merge-file, in either order', async (t) => {
  need('git')
  const cwd = scratchDir(t)
  const counts = { both: 0, onlyGit: 0, onlyOurs: 0 }
  const property = fc.property(lines, edits, edits, fc.boolean(), (start, ofA, ofB, lacksNewline) => {
    const [a, base, b] = [ofA, [], ofB].map((list) => {
      const text = list.reduce(
        (all, [at, count, added]) => all.toSpliced(at % (all.length + 1), count, ...added),
        start,
      )
      return text.join('').slice(0, lacksNewline ? -1 : undefined)
    })
    for (const [name, text] of Object.entries({ a, base, b })) writeFileSync(join(cwd, name), text)
    const git = spawnSync('git', ['merge-file', '-p', 'a', 'base', 'b'], { cwd, encoding: 'utf8' })
    const ours = mergeTexts(a, base, b)
    if (JSON.stringify(ours) !== JSON.stringify(mergeTexts(b, base, a))) return false
    if (!('merged' in ours)) return void (counts.onlyGit += Number(git.status === 0))
    // Among equal lines, git may place an edit next to the other one, and then reports a conflict.
    counts[git.status === 0 ? 'both' : 'onlyOurs']++
    return git.status !== 0 || ours.merged === git.stdout
  })
  await fc.assert(property, { numRuns: IS_LONG ? 10_000 : 400 })
  t.ok(counts.both > 20 * counts.onlyGit && counts.both > 100 * counts.onlyOurs, JSON.stringify(counts))
})

test('edits of adjacent lines are not merged', (t) => {
  t.ok('obstacle' in mergeTexts('A\nb\n', 'a\nb\n', 'a\nB\n'))
})

test('a text with very many equal lines is given up', (t) => {
  // The time grows with the square of the differences, of which these texts have about 100,000.
  const [one, base, other] = ['0\n0\n1\n1\n', '0\n1\n0\n1\n', '0\n0\n0\n1\n'].map((lines) => lines.repeat(100_000))
  t.alike(mergeTexts(one, base, other), { obstacle: 'comparing the versions takes too long' })
})
