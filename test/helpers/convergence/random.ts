/** Random scripts on three devices that differ in all that must not affect a merge. */
import { Programs } from '../device.js'
import { withDrawnKnobs } from '../knobs.js'
import type { Traits } from './device.js'
import { FAMILIES, startOf } from './exhaustive.js'
import { failureOf, parse, playing, type Play, type Script } from './play.js'
import { Witness } from './witness.js'

/**
 * What a program may do to the file F, where G is another file and T a text. Its calls are single steps, between which
 * anything can happen.
 */
export const PROGRAMS = [
  ...['append', 'write', 'patch', 'download'].map((call) => `create F, ${call} F T`),
  ...['empty F', 'rm F', 'mv F G', 'swap F G', 'ln F G', 'chmod F T', 'setxattr F T', 'mv 0 f', 'rm 0'],
  'create tmp, write tmp T, mv tmp F',
  'create tmp, append tmp T, mv tmp F',
  'create tmp, write tmp T, swap tmp F, rm tmp',
  'mv F f~, create F, write F T',
  'mv F f~, create F, write F T, rm f~',
  'mv f f.1, create f, append f T',
  'append F T, repack F, download F T, repack F 2, shorten F',
  'create g, write g 1, rm g',
  'rm f~, ln F f~, create tmp, write tmp T, mv tmp F',
  'tmpfile, append @ T, setxattr @ T, ln @ tmp, mv tmp F',
  'open F, rm F, append @ T, patch @ T, chmod @ T, close',
  'open 0, write f 1, write @ 1, ln @ G, append @ T',
  'open F, append @ T, write @ T, patch @ T',
  'mkprivate d, mv F d/f, chmod d 0o755, chmod d/f 0o600, chmod F 0o644',
  'mkprivate d, chown d T, share F T',
  'mkdir d, create d/f, write d/f T, rm d/f, rm d',
  'mkdir d, mv F d/f, mkdir e, mv d e/d, mv e/d d, mv e d/e, mv d/f F',
  'mkdir d, mkdir d/s, create d/s/f, append d/s/f T, create d/f, write d/f T, mv d G',
].map(parse)

const FILES = ['f', 'f', 'f', '0', '0', '1', 'f~', 'f.1', 'f-wal', 'g-wal', 'd/f']

/**
 * Each seed starts like one of the families, and uses only some of the programs and files, which makes rare
 * combinations of them likely.
 */
export function scriptOf(seed: number, steps: number): Script {
  const p = new Programs(seed)
  const some = <T>(list: T[], most: number) => Array.from({ length: 1 + p.below(most) }, () => p.pick(list))
  const family = p.pick(Object.values(FAMILIES))
  const own = p.below(2) === 0 ? parse(family.calls).map((call) => [call]) : []
  const programs = [PROGRAMS[p.below(2)], ...own, ...some(PROGRAMS, 5)]
  const files = ['f', 'f', p.pick(['f', '0', 'f-wal']), ...some(FILES, 2)]
  const [texts, calm, isThirdUnrelated] = [p.pick([1, 2, 3, 9]), 3 + p.below(6), p.below(2) === 0]
  const waiting: string[][] = [[], [], [], []]
  const drawn = Array.from({ length: steps }, (_, i) => {
    const device = isThirdUnrelated && p.below(3) > 0 ? 1 + p.below(2) : 1 + p.below(3)
    const other = 1 + ((device + p.below(2)) % 3)
    if (p.below(calm) === 0)
      return `${device} ${p.pick(['pull', 'pull', 'pull', 'fetch', 'fetch', 'sync', 'sync', 'sync', 'restart'])} ${other}`
    if (p.below(100) === 0) return `${device} check`
    if (device === 3 && isThirdUnrelated) return p.pick([`3 create other${i}`, '3 chmod other', '3 chmod other'])
    if (waiting[device].length === 0) {
      const words: Record<string, string> = { F: p.pick(files), G: p.pick(FILES), T: String(1 + p.below(texts)) }
      waiting[device] = p.pick(programs).map((call) => call.replace(/[FGT]/g, (letter) => words[letter]))
    }
    return `${device} ${waiting[device].shift()}${p.below(4) === 0 ? ' &' : ''}`
  })
  return ['3 create other', ...startOf(family), ...drawn]
}

/** Plays a script with the devices and the schedule of a seed, and then calls `end`. */
export function playSeed<T>(
  seed: number,
  script: Script,
  common: Traits,
  end: (play: Play) => T,
  witness?: Witness,
): T {
  const p = new Programs(seed)
  const traits = [1, 2, 3].map((): Traits => {
    const left = [1, 2, 3, 4]
    const logs = [0, ...[4, 3, 2, 1].flatMap((count) => left.splice(p.below(count), 1))]
    const [alwaysUndoes, keepsRemoved, isWriting] = [4, 3, 3].map((odds) => p.below(odds) === 0)
    return { logs, alwaysUndoes, keepsRemoved, isWriting, ...common }
  })
  const eager = 1 + p.below(3)
  return playing(traits, (play) => {
    play.schedule = (device, ways) => (device === eager ? ways : p.below(3) === 0 ? p.below(ways + 1) : 0)
    play.witness = witness
    for (const step of script) play.step(step)
    return end(play)
  })
}

/** Throws if a device ends with another tree than the plain replay. */
export const checkSeed = withDrawnKnobs((seed, script: Script, common: Traits = {}) => {
  playSeed(seed, script, common, (play) => play.finish())
})

/** The script with a text of its own for every write. */
export function withUniqueTexts(script: Script): Script {
  return script.map((step) => step.replace(/ (append|write|patch|download) (\S+) \d+/, ' $1 $2'))
}

/** Throws if the script loses or exposes a write. */
export function checkSeedMarkers(seed: number, script: Script, common: Traits = {}): void {
  playSeed(seed, script, common, (play) => play.finish(), new Witness())
}

/** Removes the steps that a failing script does not need. */
export function shortened(script: Script, check: (script: Script) => unknown): Script {
  for (const length of [16, 4, 1, 2, 1]) {
    for (let at = script.length - length; at >= 0; at -= length) {
      const shorter = script.toSpliced(at, length)
      if (failureOf(() => check(shorter))) script = shorter
    }
  }
  return script
}
