/** Which locks conflict, and which waiter gets a lock next. */
import test from 'brittle'
import type { LockOp } from '../../lib/log/ops.js'
import { LockTable, MAX_LOCKS } from '../../lib/order/quorum/lock-table.js'

const [ANNA, BERT, CARL] = [1, 2, 3]
let asked = 0

function lock(mode: LockOp['mode'], more: Partial<LockOp> = {}): LockOp {
  return {
    type: 'lock',
    ino: 10,
    owner: '00',
    isFlock: false,
    mode,
    waits: false,
    start: 0,
    end: Infinity,
    pid: 1,
    ask: ++asked,
    ...more,
  }
}

function table(): { locks: LockTable; granted: number[] } {
  const locks = new LockTable()
  const granted: number[] = []
  locks.granted.on((session) => {
    granted.push(session)
  })
  return { locks, granted }
}

test('many read, one writes, and ranges apart are apart', (t) => {
  const { locks } = table()
  t.is(locks.apply(ANNA, lock('read', { end: 10 })), '')
  t.is(locks.apply(BERT, lock('read', { end: 10 })), '')
  t.is(locks.apply(BERT, lock('write', { end: 10 })), 'EAGAIN')
  t.is(locks.apply(BERT, lock('write', { start: 10, end: 20 })), '')
  t.is(locks.apply(ANNA, lock('write', { start: 19 })), 'EAGAIN')
  t.is(locks.apply(ANNA, lock('write', { isFlock: true })), '', 'the two kinds do not see each other')
  // A hole in the middle of a range.
  locks.apply(BERT, lock('none', { start: 12, end: 14 }))
  t.is(locks.apply(ANNA, lock('write', { start: 12, end: 14 })), '')
  t.is(locks.apply(ANNA, lock('write', { start: 14, end: 15 })), 'EAGAIN')
})

test('who waits gets the lock in turn, also after a restart of the device that sees it', (t) => {
  const first = table()
  first.locks.apply(ANNA, lock('write'))
  t.is(first.locks.apply(BERT, lock('write', { waits: true })), '')
  t.is(first.locks.apply(CARL, lock('write', { waits: true, ask: 77 })), '')
  const locks = new LockTable(first.locks.save())
  const granted: [number, number][] = []
  locks.granted.on((session, ask) => {
    granted.push([session, ask])
  })
  locks.apply(ANNA, lock('none'))
  t.is(granted[0]?.[0], BERT)
  t.is(locks.apply(CARL, lock('withdraw', { ask: 77 })), '')
  t.is(locks.apply(CARL, lock('withdraw', { ask: 77 })), 'EAGAIN', 'it does not wait any more')
  locks.apply(BERT, lock('none'))
  t.is(granted.length, 1)
})

test('a session that ends leaves nothing', (t) => {
  const { locks, granted } = table()
  locks.apply(ANNA, lock('write'))
  locks.apply(ANNA, lock('write', { ino: 11, waits: true }))
  locks.apply(BERT, lock('read', { waits: true }))
  locks.apply(CARL, lock('read', { waits: true }))
  t.alike(locks.end(ANNA), [10, 11])
  t.alike(granted, [ANNA, ANNA, BERT, CARL])
  t.alike([...locks.sessions()], [BERT, CARL])
})

test('two that wait for each other are told, as by one kernel', (t) => {
  const { locks } = table()
  locks.apply(ANNA, lock('write', { end: 1 }))
  locks.apply(BERT, lock('write', { ino: 11 }))
  t.is(locks.apply(ANNA, lock('write', { ino: 11, waits: true })), '')
  t.is(locks.apply(BERT, lock('write', { waits: true })), 'EDEADLK')
  // Waiting for a program that is itself waiting is no deadlock unless there is a cycle.
  t.is(locks.apply(CARL, lock('write', { waits: true })), '')
})

test('an owner that locks byte by byte takes one place, and there are not too many', (t) => {
  const { locks } = table()
  for (let i = 0; i < MAX_LOCKS + 10; i++) locks.apply(ANNA, lock('write', { start: i, end: i + 1 }))
  t.is(locks.apply(ANNA, lock('write', { ino: 12 })), '')
  let outcome = ''
  for (let i = 0; outcome === '' && i <= MAX_LOCKS; i++) outcome = locks.apply(BERT, lock('write', { ino: 100 + i }))
  t.is(outcome, 'ENOLCK')
  t.ok(locks.save().length < 1 << 20, 'they fit into a snapshot')
})
