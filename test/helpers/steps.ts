import { IS_LONG } from './long.js'

/** A test that kills a process at each step of some work tries one step in three, and all of them in the long tier. */
export const STEP_STRIDE = IS_LONG ? 1 : 3

/** Whether this tier tries the step with this index. The choice is fixed, so that a failure can be reproduced. */
export const isTried = (index: number): boolean => index % STEP_STRIDE === 0

export const triedOf = <Step>(steps: readonly Step[]): Step[] => steps.filter((_, i) => isTried(i))
