/** The order engine's side of a merge. The rules see it only through horizon-state.ts. */
import type { Op } from '../log/ops.js'
import type { Choice, Replacement, View } from './merge/state.js'
import type { UndoRecord } from './undo-record.js'

/** The ops that are not final, come before the op `id`, and change names or attributes. The results are in their order. */
export interface Namings {
  /** Those that give `ino` a name or take one. */
  of(ino: number, id: number): number[]
  /** Those that put a name into the directory `dir`. */
  in(dir: number, id: number): number[]
  attributeChangesOf(ino: number, id: number): number[]
  /** Those that give the new file `ino` the name of another. Undefined for a new op of this device, which need not search. */
  successionsBy(ino: number, id: number): number[] | undefined
}

/** The ops that are not final yet on this device. */
export interface UnsettledOps {
  /** Undefined if the op is final, or not yet part of an entry. */
  opOf(id: number): Op | undefined
  viewOf(id: number): View | undefined
  isFinal(id: number): boolean
  /** The replacements of `ino` that come before the op `id` and that its device had not seen, in their order. */
  replacementsBefore(ino: number, id: number): Replacement[]
  /** The same for the resolutions that keep `ino`. */
  choicesBefore(ino: number, id: number): Choice[]
  /** The same for the ops that rename or remove `ino`. */
  nameChangesBefore(ino: number, id: number): number[]
  /** The same for the ops that create or rename `ino`. */
  placementsBefore(ino: number, id: number): number[]
  /** The same for the ops that give the name of `ino` to a new file. */
  successionsBefore(ino: number, id: number): number[]
  /** The same for the ops that list `dir` among their unions. */
  reliancesBefore(dir: number, id: number): number[]
  /** The same for the appends that repeat or move the lines with this origin. */
  repeatsBefore(origin: number, id: number): number[]
  readonly namings: Namings
}

/** The port through which the tree asks the order engine about ops that are applied but not final. */
export interface MergeOrder {
  /** The undo record of an op. */
  recordOf(op: number): UndoRecord | undefined
  /** An op of this device that is not yet part of an entry. */
  openOp(id: number): Op | undefined
  /** The origin of an op that appends (lib/log/origin.ts). */
  originOf(op: number): number | undefined
  /** Negative if `a` comes before `b`. Final ops of different logs are in no meaningful order. */
  compare(a: number, b: number): number
  /** Whether the ops that an op has seen may be in another order here than on its device, as with a chain. */
  readonly isReordered: boolean
  readonly unsettled: UnsettledOps
}

/** The place of an entry in the order. */
export interface Position extends View {
  /** Only for an earlier op that the entry has seen. */
  isBeforeHorizon(op: number): boolean
}

/** The position of an op that has seen everything, and that nothing will be merged with. */
export const LAST: Position = { sees: () => true, isBeforeHorizon: () => true }

/** For an engine whose ops are final as soon as they are applied. */
export const NO_ORDER: MergeOrder = {
  recordOf: () => undefined,
  openOp: () => undefined,
  originOf: () => undefined,
  compare: (a, b) => a - b,
  isReordered: false,
  unsettled: {
    opOf: () => undefined,
    viewOf: () => undefined,
    isFinal: () => true,
    replacementsBefore: () => [],
    choicesBefore: () => [],
    nameChangesBefore: () => [],
    placementsBefore: () => [],
    successionsBefore: () => [],
    reliancesBefore: () => [],
    repeatsBefore: () => [],
    namings: { of: () => [], in: () => [], attributeChangesOf: () => [], successionsBy: () => [] },
  },
}
