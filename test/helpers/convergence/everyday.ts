/** Everyday actions on the document d/f, as the calls that programs make. `T` stands for a new text. */
import { Programs } from '../device.js'
import type { Build } from './build.js'
import type { Device } from './device.js'
import { describe } from './outcomes.js'
import { parse, playing, type Script } from './play.js'
import { namesOf } from './view.js'
import { Witness } from './witness.js'

export const CAN = '.Trash-0/files'

/** The document has the text 1. Another one, with the text 9, waits where listings leave it out. */
export const START = `1 mkdir d &, 1 mkdir e &, 1 mkprivate p &, 1 mkprivate .Trash-0 &, 1 mkdir ${CAN} &,
  1 mkdir .Trash-0/info &, 1 create .Trash-0/c &, 1 write .Trash-0/c 9 &, 1 create d/f &, 1 write d/f 1, 1 forget, 1 sync, 1 rest`

const saving = (file: string, dir = 'd'): string => `create ${dir}/tmp, write ${dir}/tmp T, mv ${dir}/tmp ${file}`

export const SAVES: Record<string, string> = {
  'in place': 'write d/f T',
  appending: 'append d/f T',
  'by rename': saving('d/f'),
  'twice by rename': `${saving('d/f').replace('T', '99')}, ${saving('d/f')}`,
  'with a backup': 'mv d/f d/f~, create d/f, write d/f T',
  'with a passing backup': 'mv d/f d/f~, create d/f, write d/f T, rm d/f~',
  'with a linked backup': `ln d/f d/f~, ${saving('d/f')}`,
  'by exchange': 'create d/tmp, write d/tmp T, swap d/tmp d/f, rm d/tmp',
  'by removing': 'rm d/f, create d/f, write d/f T',
  'by a stranger': `stranger, ${saving('d/f')}, editor`,
  'by rename, and filing': `${saving('d/f')}, mkdir s, mv d/f s/f`,
  'a later namesake': 'rm d/f, forget, create d/f, write d/f T',
  'a new file': 'create d/n, write d/n T',
  'a new folder': 'mkdir d/s, create d/s/n, write d/s/n T',
}

const trashing = (path: string, name: string): string =>
  `create .Trash-0/info/${name}.trashinfo, mv ${path} ${CAN}/${name}`

export const CHANGES: Record<string, string> = {
  rename: 'mv d/f d/g',
  file: 'mv d/f e/f',
  'file twice': 'mv d/f p/f, mv p/f e/f',
  'file privately': 'mv d/f p/f',
  'file and edit': 'mv d/f e/f, write e/f T',
  'file and save': `mv d/f e/f, ${saving('e/f', 'e')}`,
  'save and file': `${saving('d/f')}, mv d/f e/f`,
  'file and save with a backup': 'mv d/f e/f, mv e/f e/f~, create e/f, write e/f T',
  'file and remove': 'mv d/f e/f, rm e/f',
  'replace at once': 'mv d/f e/f, create d/f, write d/f T',
  'replace later': 'mv d/f e/f, forget, create d/f, write d/f T',
  'replace by a link': 'ln d/f e/f, rm d/f, forget, create d/f, write d/f T',
  renumber: 'mv d/f d/g, mv .Trash-0/c d/f',
  hide: 'mkdir .x, mv d/f .x/f',
  'hide the folder': 'mv d .d',
  'trash in a program': 'mkdir e/.trash, mv d/f e/.trash/f',
  'trash the folder in a program': 'mkdir .trash, mv d .trash/d',
  remove: 'rm d/f',
  trash: trashing('d/f', 'f'),
  'trash and empty': `${trashing('d/f', 'f')}, rm ${CAN}/f, rm .Trash-0/info/f.trashinfo`,
  'trash and replace': `${trashing('d/f', 'f')}, forget, create d/f, write d/f T`,
  'edit and trash': `write d/f T, ${trashing('d/f', 'f')}`,
  'trash and remove the folder': `${trashing('d/f', 'f')}, rm d`,
  'trash one by one': `${trashing('d/f', 'f')}, ${trashing('d', 'd')}`,
  'move the folder': 'mv d e/d',
  'replace the folder': 'mv d e/d, mkdir d, create d/f, write d/f T',
  'file and replace the folder': 'mv d/f e/f, rm d, mkdir d, create d/f, write d/f T',
  'move the folder and remove it': 'mv d .old, rm .old/f, rm .old',
  'remove the folder': 'rm d/f, rm d',
  'trash the folder': trashing('d', 'd'),
  'trash the folder and empty': `${trashing('d', 'd')}, rm ${CAN}/d/f, rm ${CAN}/d, rm .Trash-0/info/d.trashinfo`,
  'trash the folder and the can': `${trashing('d', 'd')}, rm ${CAN}/d/f, rm ${CAN}/d, rm ${CAN}`,
  'trash and replace the folder': `${trashing('d', 'd')}, mkdir d, create d/f, write d/f T`,
}

/** The steps of an action on a device, whose text is the device's number plus 1. */
export function on(device: number, action: string): Script {
  return parse(action.replaceAll(/\bT\b/g, String(device + 1))).map((call) => `${device} ${call}`)
}

/**
 * Plays the steps after START, lets the devices review until they rest, and lists the files outside the can. Throws if a
 * check fails. A device with a build of its own is one of a release, and reviews nothing.
 */
export function restingAfter(steps: Script, builds: (Build | undefined)[] = [undefined, undefined]): string {
  try {
    return playing(
      builds.map((build) => ({ build, reviews: !build })),
      (play) => {
        play.witness = new Witness()
        for (const step of [...parse(START), ...steps, '1 rest']) play.step(step)
        // A restart reviews everything again.
        for (const d of play.devices) d.restart()
        if (play.devices.some((d) => d.review())) throw new Error('a restart has repeated some work')
        play.finish()
        const files = describe(play.devices[0]).replaceAll(/\S*\.trash\S* ?/gi, '')
        return [files.trim(), ...noticesOf(play.devices.find((_, i) => !builds[i])!)].join(' ')
      },
    )
  } catch (error) {
    throw new Error(`${steps.join(', ')}: ${(error as Error).message}`, { cause: error })
  }
}

/** Such as `!hidden:.x/f`. Every return from a trash has a notice, so those are left out. */
function noticesOf(d: Device): string[] {
  const paths = new Map(namesOf(d).map(({ id, path }) => [id, path.slice(1)]))
  const pathOf = (ino: number) => paths.get(d.globalId(ino))
  const shown = d.notices.filter(({ kind, ino, other }) => kind !== 'returned' && pathOf(ino) && pathOf(other ?? ino))
  return [...new Set(shown.map(({ kind, ino }) => `!${kind}:${pathOf(ino)}`))].sort()
}

/** Three devices take everyday actions in turn, receive each other's entries, and review them, at random. */
export function everydayScript(seed: number, actions: number): Script {
  const p = new Programs(seed)
  let text = 10
  const drawn = Array.from({ length: actions }, () => {
    const device = 1 + p.below(3)
    const other = 1 + ((device + p.below(2)) % 3)
    if (p.below(4) === 0) return [`${device} pull ${other}`, ...(p.below(3) > 0 ? [`${device} review`] : [])]
    const action = p.pick(Object.values(p.below(2) === 0 ? SAVES : CHANGES))
    return on(
      device,
      action.replaceAll(/\b(T|99)\b/g, () => String(text++)),
    )
  })
  return drawn.flat()
}
