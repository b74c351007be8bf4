/**
 * What a seed draws besides the events of its scenario: the knobs, the layers of the devices, and the settings of the
 * drive. These have their own random numbers, so that an option can fix one of them and leave the others as they are.
 */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { allKnobs, drawnFrom, turnKnobs } from '../../../lib/knobs.js'
import type { SettingName } from '../../../lib/tree/settings.js'
import { exactly } from '../../helpers/knobs.js'
import { seeded } from '../network.js'
import { COUNTER_MODES, countersOf, type CounterMode } from './counters.js'
import type { SimDevice } from './device.js'
import type { Options } from './scenario.js'
import { watchStatus } from './status-watch.js'
import { drawnUnits, UNIT_KINDS, Units, type UnitKind } from './units/units.js'
import { World } from './world.js'

/** Options for a run that draws none of this. Its devices have the fewest layers that the scenario allows. */
export const PLAIN = { knobs: 'real', layers: 'lower', settings: 'fixed' } as const

export interface Variation {
  /** With values: these knobs have them, and the others are real. */
  knobs?: 'drawn' | 'real' | Record<string, number>
  layers?: 'drawn' | 'all' | 'lower'
  settings?: 'drawn' | 'fixed'
  /** See counters.ts. The default is 'low', and 'drawn' for `npm run sim`. */
  counters?: 'drawn' | CounterMode
  /** See units/units.ts. They need all layers. The default is none, and 'drawn' for `npm run sim`. */
  units?: 'drawn' | readonly UnitKind[]
  /** See status-watch.ts. Asking for the status commits, so it changes the course of a seed. */
  isStatusWatched?: boolean
}

/** What a scenario needs, whatever the seed. */
export interface Needs {
  /** Whether the replication factor may be drawn. Scenarios that set it, or that lose devices at will, leave it alone. */
  mayPlace?: boolean
  /** Its programs need all layers. */
  isWhole?: boolean
  /** Whether it may have databases, git directories and whole folders. */
  mayHaveUnits?: boolean
}

/**
 * Simulated devices have no kernel, servers or full disks, and never pause. The checks of the units need `git` and `whole-folders`.
 * The removal scenario draws `late-files` itself, and a knob varies the batching of writes.
 */
type Drawn = Exclude<
  SettingName,
  | 'git'
  | 'pause-allowance'
  | 'late-files'
  | 'whole-folders'
  | 'previews'
  | 'owners'
  | 'batch-writes'
  | 'set-aside'
  | 'keep-free'
  | 'upload-copies'
>

const VALUES: Record<Drawn, string[]> = {
  retention: ['auto', 'auto', '0', '3s', '20s', '30d'],
  locks: ['connected', 'local'],
  repack: ['on', 'on', 'on', 'off'],
  prefetch: ['on', 'off'],
  links: ['few', 'all'],
  'repair-rate': ['unlimited', '64K'],
  'lost-after': ['1h', '60s', 'never'],
  replication: ['all', 'all', '1', '2', '3'],
}
/** The chance that a step of a program also changes a setting. */
const CHANGE_CHANCE = 0.015

/** Reads the options of `npm run sim`. */
export function variationOf({
  knobs,
  layers,
  settings,
  counters,
  units = 'drawn',
}: Partial<Record<'knobs' | 'layers' | 'settings' | 'counters' | 'units', string>>): Variation {
  const oneOf = <T extends string>(value: string | undefined, ...known: T[]): T | undefined => {
    if (value !== undefined && !known.includes(value as T)) throw new Error(`expected ${known.join(' or ')}: ${value}`)
    return value as T | undefined
  }
  const values = (knobs ?? '').split(',').map((one) => one.split('='))
  return {
    knobs: knobs?.includes('=')
      ? Object.fromEntries(values.map(([name, value]) => [name, Number(value)]))
      : oneOf(knobs, 'drawn', 'real'),
    layers: oneOf(layers, 'drawn', 'all', 'lower'),
    settings: oneOf(settings, 'drawn', 'fixed'),
    counters: oneOf(counters, 'drawn', ...COUNTER_MODES) ?? 'drawn',
    units:
      units === 'drawn' ? units : units === 'none' ? [] : units.split(',').map((kind) => oneOf(kind, ...UNIT_KINDS)!),
  }
}

/** Creates the world of a seed. Closing it resets the knobs. */
export function worldOf(seed: number, options: Options, needs: Needs = {}): World {
  const { knobs = 'drawn', layers = 'drawn', settings = 'drawn' } = options
  const random = seeded(seed ^ 0x7a41e5)
  const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)]
  const [drawsAllLayers, hasDefaults, changesSettings] = [random() < 0.5, random() < 0.5, random() < 0.6]
  const [jobMs, stepMs] = [pick([5, 50, 400]), pick([0, 1, 5])]

  const resetKnobs = turnKnobs(knobs === 'drawn' ? drawnFrom(seed) : exactly(knobs === 'real' ? {} : knobs))
  const world = new World(seed)
  world.closed.on(resetKnobs)
  world.closed.on(simulateSlices(stepMs))
  world.closed.on(simulateChance(seeded(seed ^ 0x51c4a2)))
  world.closed.on(failAtWarnings(world))
  world.isVerbose = options.isVerbose ?? false
  world.isSparse = options.isSparse ?? false
  world.order = options.order ?? 'causal'
  world.counters = countersOf(world, options.counters ?? 'low')
  // A device with all layers would mine on real threads.
  const isWhole = needs.isWhole || (!world.hasChain && (layers === 'drawn' ? drawsAllLayers : layers === 'all'))
  if (isWhole) world.graces = { jobMs }
  if (options.isStatusWatched) watchStatus(world)
  const units =
    !isWhole || !needs.mayHaveUnits ? [] : options.units === 'drawn' ? drawnUnits(seed) : (options.units ?? [])
  if (units.length > 0) world.units = new Units(world, units)

  const fixed: typeof world.firstSettings = {
    // The scenarios expect an absent device to be set aside, however little it holds back.
    'set-aside': '60d',
    ...(options.hasAutoHistory && { retention: 'auto' }),
    ...(options.retentionMs && { retention: `${options.retentionMs / 1000}s` }),
  }
  const isFree = (name: SettingName): boolean =>
    !(name in fixed) &&
    !(name === 'links' && (options.isSparse || options.keepsFewLinks)) &&
    !(['replication', 'lost-after'].includes(name) && !(isWhole && needs.mayPlace))
  // Retention is listed twice, because it affects the most code.
  const names = (['retention', ...Object.keys(VALUES)] as Drawn[]).filter(isFree)
  if (settings === 'drawn') {
    world.firstSettings = hasDefaults ? {} : Object.fromEntries(names.map((name) => [name, pick(VALUES[name])]))
    world.stepped.on((device: SimDevice) => {
      if (!changesSettings || random() >= CHANGE_CHANCE) return
      const name = pick(names)
      change(device, name, pick(VALUES[name]))
    })
  }
  world.firstSettings = { ...world.firstSettings, ...fixed }
  world.count(isWhole ? 'with all layers' : 'with the lower layers')
  if (world.isVerbose)
    console.log(
      `settings ${JSON.stringify(world.firstSettings)}\n--units ${units.join() || 'none'} --knobs ${turnedKnobs()}`,
    )
  return world
}

function change(device: SimDevice, name: SettingName, value: string): void {
  const { replica } = device.s
  if (!device.keys.canWrite || replica.engine.isHeld) return
  device.world.count('setting changed')
  device.world.trace(`${device.name} sets ${name} to ${value}`)
  device.world.settingChanged.emit(name, value)
  replica.settings.set(name, value)
}

/** The knobs that differ from their real values, in the syntax of `--knobs`. */
export function turnedKnobs(): string {
  const turned = allKnobs().filter(({ value, real }) => value !== real)
  return turned.map(({ name, value }) => `${name}=${value}`).join(',') || 'real'
}

/**
 * Long work pauses when `performance.now` says that its time slice is over. So that a seed replays exactly, that clock
 * advances by `stepMs` each time that it is read. Returns a function that restores it.
 */
function simulateSlices(stepMs: number): () => void {
  let nowMs = performance.now()
  performance.now = () => (nowMs += stepMs)
  return () => Reflect.deleteProperty(performance, 'now')
}

/** The upper layers draw temporary names and delays from Node's generators. Returns a function that restores these. */
function simulateChance(random: () => number): () => void {
  const real = { random: Math.random, randomBytes: crypto.randomBytes }
  const use = (generators: typeof real): void => {
    Math.random = generators.random
    crypto.randomBytes = generators.randomBytes
    syncBuiltinESMExports()
  }
  use({ random, randomBytes: (length: number) => Buffer.from(Array.from({ length }, () => random() * 256)) })
  return () => use(real)
}

/**
 * Background work reports an unexpected error as a warning. Returns a function that restores the usual handling.
 * Warnings before the first event come from the previous world, whose indexes were closed under its running work.
 */
function failAtWarnings(world: World): () => void {
  const emitWarning = process.emitWarning.bind(process)
  process.emitWarning = (warning) => {
    if (world.net.nowMs > 0) world.fail(`warning: ${String(warning)}`)
  }
  return () => (process.emitWarning = emitWarning)
}
