/** The code that a check of convergence runs: that of this checkout, or that of a release. */
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const MODULES = [
  'keys/derive',
  'log/ops',
  'order/causal/engine',
  'store/chunk-table',
  'store/index/database',
  'tree/apply',
  'tree/rows',
  'tree/sealer',
  'tree/tree',
]

export type Build = typeof import('../../../lib/keys/derive.js') &
  typeof import('../../../lib/log/ops.js') &
  typeof import('../../../lib/order/causal/engine.js') &
  typeof import('../../../lib/store/chunk-table.js') &
  typeof import('../../../lib/store/index/database.js') &
  typeof import('../../../lib/tree/apply.js') &
  typeof import('../../../lib/tree/rows.js') &
  typeof import('../../../lib/tree/sealer.js') &
  typeof import('../../../lib/tree/tree.js')

/** `program` is the `dist/bin/dfs.js` of release 1.0 or later. */
export async function buildOf(program: string): Promise<Build> {
  const modules: unknown[] = await Promise.all(MODULES.map((name) => import(join(program, `../../lib/${name}.js`))))
  return Object.assign({}, ...modules) as Build
}

export const THIS_BUILD = await buildOf(fileURLToPath(new URL('../../../bin/dfs.js', import.meta.url)))
