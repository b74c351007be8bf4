/** The checker detects histories that are not linearizable. */
import test from 'brittle'
import { isLinearizable, NAMES, type Done, type NameOp } from '../helpers/linearizable.js'

const did = (startMs: number, endMs: number, op: NameOp): Done<NameOp> => ({ startMs, endMs, op })

test('two makers of one name need somebody who removed it between them', (t) => {
  const made = [did(0, 10, { make: 'lock' }), did(5, 15, { make: 'lock' })]
  t.absent(isLinearizable(made, NAMES))
  t.ok(isLinearizable([...made, did(2, 12, { remove: 'lock' })], NAMES))
  t.absent(isLinearizable([...made, did(16, 20, { remove: 'lock' })], NAMES), 'it came too late')
})

test('a call of which nobody was told how it ended may have happened, or not', (t) => {
  t.ok(isLinearizable([did(0, Infinity, { make: 'a' })], NAMES))
  t.ok(isLinearizable([did(0, Infinity, { make: 'a' }), did(5, 6, { make: 'a' })], NAMES))
  t.ok(isLinearizable([did(0, Infinity, { make: 'a' }), did(50, 60, { remove: 'a' })], NAMES))
  t.absent(isLinearizable([did(70, Infinity, { make: 'a' }), did(50, 60, { remove: 'a' })], NAMES), 'it began too late')
})

test('what has ended comes before what begins', (t) => {
  t.ok(
    isLinearizable([did(0, 1, { make: 'a' }), did(2, 3, { rename: 'a', to: 'b' }), did(4, 5, { remove: 'b' })], NAMES),
  )
  t.absent(
    isLinearizable([did(0, 1, { make: 'a' }), did(4, 5, { rename: 'a', to: 'b' }), did(2, 3, { remove: 'b' })], NAMES),
  )
})
