/**
 * Devices mine blocks while they write, get disconnected and lose power (docs/internals/simulation.md). In the end they must have
 * the same chain, tree and coins, including every change that was durable.
 */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import { run } from './devices/scenario.js'

const ORDER = 'chain?GenOpBlockTimeout=1000&PowPerOpBlock=0&PowPerNoOpBlock=0'
const SEEDS = IS_LONG ? 400 : 5

test(`seeds 1 to ${SEEDS} with a chain`, async (t) => {
  let reorganised = 0
  for (let seed = 1; seed <= SEEDS; seed++) {
    reorganised += (await run(seed, { order: ORDER, isCrowded: seed % 4 === 0 })).counts['reorganised'] ?? 0
  }
  t.ok(reorganised >= SEEDS, `${reorganised} reorganisations`)
})
