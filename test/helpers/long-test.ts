import test, { type TestFunction } from 'brittle'
import { IS_LONG } from './long.js'

/** Declares a test that only `npm run test:long` runs. The other tiers count it as skipped. */
export const longTest: TestFunction = IS_LONG ? test : test.skip
