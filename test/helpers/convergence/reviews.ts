/**
 * Scripts in which the review after a merge could lose something: names that are used again, extended attributes, hard
 * links, and devices that meet only through a storage device, so that each acts on what the others have done long before.
 */
import { Programs } from '../device.js'
import { CHANGES, on, SAVES, START } from './everyday.js'
import { parse, playing, type Script } from './play.js'
import { Witness } from './witness.js'

const downloading = 'create d/f.part, write d/f.part T, mv d/f.part d/f'

/** Ways in which another document gets the name d/f. */
export const REUSES: Record<string, string> = {
  'a later download': `rm d/f, forget, stranger, ${downloading}, editor`,
  'a download at once': `rm d/f, stranger, ${downloading}, editor`,
  'a download over it': `stranger, ${downloading}, editor`,
  'a later document': 'rm d/f, forget, create d/f, write d/f T',
  'an older document': 'create d/o, write d/o T, forget, rm d/f, mv d/o d/f',
  'a link to an older document': 'create d/o, write d/o T, forget, rm d/f, ln d/o d/f',
}

/** What the document has, apart from its text. */
export const ATTACHMENTS: Record<string, string> = {
  nothing: '1 forget',
  'a private folder': `1 chmod d ${0o700}, 1 forget`,
  'an attribute': '1 setxattr d/f 1, 1 forget',
  'a hard link': '1 setxattr d/f 1, 1 ln d/f d/link, 1 forget',
}

/** The removals in CHANGES know only of the document. */
const withLink = (action: string): string => action.replace(/rm (\S+)\/f, rm \1(?=,|$)/, 'rm $1/link, $&')

/** A device visits the storage device, and reviews what it finds there. */
export const visit = (device: number): Script => on(device, 'collect, review, deposit')

/** Throws if the steps after START lose anything, or if the devices do not come to rest and agree. */
export function checkReviews(steps: Script): void {
  playing([{ reviews: true }, { reviews: true }, { reviews: true }], (play) => {
    play.witness = new Witness()
    for (const step of [...parse(START), ...steps, '1 rest']) play.step(step)
    play.finish()
  })
}

/** Two devices act while they are apart, in either order. Then they meet directly, or only through a storage device. */
export function pairScripts(attachment: string, one: string, other: string): Script[] {
  const start = parse(`${attachment}, 1 sync, 1 rest`)
  const [first, second] = [on(1, withLink(one)), on(2, withLink(other))]
  return [
    [...start, ...first, ...second],
    [...start, ...second, ...first],
    [...start, ...first, ...visit(1), ...second, ...visit(2), ...visit(1)],
    [...start, ...second, ...visit(2), ...first, ...visit(1), ...visit(2)],
  ]
}

/** Three devices act at random, and never meet before the end. */
export function storageScript(seed: number, actions: number): Script {
  const p = new Programs(seed)
  let text = 10
  const start = parse(`${p.pick(Object.values(ATTACHMENTS))}, 1 sync, 1 rest`)
  const drawn = Array.from({ length: actions }, () => {
    const device = 1 + p.below(3)
    const action = withLink(p.pick(Object.values(p.pick([SAVES, REUSES, CHANGES, CHANGES]))))
    const calls = on(
      device,
      action.replaceAll(/\b(T|99)\b/g, () => String(text++)),
    )
    return [...calls, ...p.pick([[], [`${device} deposit`], visit(device), visit(1 + p.below(3))])]
  })
  return [...start, ...drawn.flat()]
}
