/** The worker thread of tree-checks.ts. It digests the tree once, and is then terminated. */
import { Epoch, Epochs } from '../../keys/epochs.js'
import { connect } from '../../store/index/connect.js'
import { giveWay } from '../../util/give-way.js'
import { serveThread } from '../../util/thread.js'
import { digestTree, stateOf } from './tree-digest.js'

export interface DigestSetup {
  path: string
  /** The thread answers null if the index has left this state. */
  state: string
  driveId: Uint8Array
  valueHashKey: Uint8Array
  /** Of all epochs, in their order. */
  readSecrets: Uint8Array[]
}

giveWay()
serveThread<DigestSetup, never>(({ path, state, driveId, valueHashKey, readSecrets }, post) => {
  const [first, ...later] = readSecrets.map((secret) => Epoch.fromReadSecret(Buffer.from(secret)))
  const epochs = new Epochs(first)
  epochs.set(later)
  const keys = { epochs, driveId: Buffer.from(driveId), valueHashKey: Buffer.from(valueHashKey) }
  const sql = connect(path, { readonly: true })
  try {
    sql.pragma('temp_store = MEMORY')
    sql.exec('BEGIN')
    post(stateOf(sql) === state ? digestTree(sql, keys) : null)
  } finally {
    sql.close()
  }
  return { take() {}, end() {} }
})
