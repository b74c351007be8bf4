/** A chain rejects invalid blocks and tolerates harmless ones. */
import test from 'brittle'
import { changed, placing, templateOf } from '../helpers/blocks.js'
import { ChainDevice, ORDER } from '../helpers/chain.js'
import { exchangeAll } from '../helpers/merging.js'
import { findNonce, sealOf, signBlock } from '../../lib/order/chain/block.js'
import { FINAL_DEPTH } from '../../lib/order/chain/chain.js'
import { S_IFREG } from '../../lib/tree/inode.js'

function devices(t: { teardown(f: () => void): void }, count: number, order = ORDER): ChainDevice[] {
  const list = Array.from({ length: count }, (_, i) => new ChainDevice(i + 1, 1_000_000, order))
  t.teardown(() => {
    for (const d of list) d.close()
  })
  return list
}

function agree(t: { is(a: unknown, b: unknown, why?: string): void }, list: ChainDevice[]): void {
  exchangeAll(list)
  for (const d of list) d.engine.receive([])
  for (const d of list) {
    t.is(d.ledger(), list[0].ledger())
    t.is(d.dump(), list[0].dump())
  }
}

test('a forged block counts nowhere: changed, signed by somebody else, without its work, or said by another device', (t) => {
  const [a, b, eve] = devices(t, 3) as [ChainDevice, ChainDevice, ChainDevice]
  a.make('a')
  a.mine()
  exchangeAll([a, b, eve])
  const good = b.find()
  const damaged = Buffer.from(good)
  damaged[40] ^= 1
  const { header, heads } = templateOf(eve)
  const unsigned = signBlock(header, findNonce(sealOf(header), 16, 0, 1e6)!, heads, b.keys.secretKey)
  const cheap = changed(header, { work: 1 })
  for (const bytes of [damaged, unsigned, Buffer.from('no block'), signBlock(cheap, 0, heads, eve.keys.secretKey)]) {
    eve.say(bytes)
  }
  // Eve publishes another device's block as her own.
  eve.say(good)
  exchangeAll([a, b, eve])
  t.is(a.engine.chain.tip.height, 1)
  const { refused } = a.engine.chain
  t.is((refused.forged ?? 0) + (refused.work ?? 0), 5, JSON.stringify(refused))
  b.say(good)
  agree(t, [a, b, eve])
  t.is(a.engine.chain.tip.height, 2, 'and it counts where it was found')
})

test('coins are spent once: a block with changes that their device cannot pay is refused', (t) => {
  const order =
    'chain?GenOpBlockTimeout=200&PowPerOpBlock=0&PowPerNoOpBlock=0&MinedCoinsPerNoOpBlock=5&MinedCoinsPerOpBlock=5&NumCoinsPerFileCreate=4'
  const [a, b] = devices(t, 2, order) as [ChainDevice, ChainDevice]
  for (let i = 0; i < 2; i++) a.mine()
  a.make('one')
  a.commit()
  a.make('two')
  a.commit()
  exchangeAll([a, b])
  // The two files cost 8 coins together, and the device has 5.
  b.say(placing(b, [[a.inc, a.logs.get(a.inc)!.length]]))
  exchangeAll([a, b])
  t.is(a.engine.chain.refused.coins, 1)
  t.is(a.engine.chain.tip.height, 2)
  b.mine()
  agree(t, [a, b])
  t.is(a.engine.chain.tip.coins.get(a.keys.publicKey.toString('hex')), 5 + 5 - 4, 'one is paid')
  t.is(a.engine.chain.heightOf(a.inc, a.logs.get(a.inc)!.length), undefined, 'and the other waits')
  t.alike(b.names(), ['one', 'two'], 'both are there')
})

test('changes of a device without coins wait, until others have built on them who can pay', (t) => {
  const [a, b] = devices(
    t,
    2,
    'chain?GenOpBlockTimeout=200&PowPerOpBlock=0&PowPerNoOpBlock=0&NumCoinsPerFileCreate=10',
  ) as [ChainDevice, ChainDevice]
  for (let i = 0; i < 2; i++) a.mine()
  exchangeAll([a, b])
  b.make('of b')
  exchangeAll([a, b])
  a.mine()
  agree(t, [a, b])
  t.is(a.engine.chain.heightOf(b.inc, b.logs.get(b.inc)!.length), undefined)
  a.make('of a')
  a.mine()
  agree(t, [a, b])
  t.ok(a.engine.chain.heightOf(b.inc, 1))
  t.is(a.engine.chain.tip.coins.get(b.keys.publicKey.toString('hex')), -10, 'it owes the coins')
})

test('a backdated block is refused, and one from the future counts when its time has come', (t) => {
  const [a, b] = devices(t, 2) as [ChainDevice, ChainDevice]
  a.make('contract')
  a.mine()
  exchangeAll([a, b])
  const { timeMs } = a.engine.chain.tip.pace
  b.clockMs += 1000
  b.say(b.find((header) => changed(header, { timeMs: timeMs - 1 })))
  exchangeAll([a, b])
  t.is(a.engine.chain.refused.backdated, 1)
  t.is(a.engine.chain.tip.height, 1)
  b.say(b.find((header) => changed(header, { timeMs: a.clockMs + 600_000 })))
  exchangeAll([a, b])
  t.is(a.engine.chain.tip.height, 1, 'not yet')
  t.ok(a.engine.awaitsReordering, 'a device with another clock may have another tree')
  for (const d of [a, b]) d.clockMs += 500_000
  agree(t, [a, b])
  t.absent(a.engine.awaitsReordering)
  t.is(a.engine.chain.tip.height, 2)
})

test('an entry is placed once, and a block said again changes nothing', (t) => {
  const [a, b] = devices(t, 2) as [ChainDevice, ChainDevice]
  for (let i = 0; i < 2; i++) a.mine()
  a.make('a')
  const block = a.find()
  const entry = a.logs.get(a.inc)!.length
  a.say(block)
  exchangeAll([a, b])
  const before = b.ledger()
  a.say(block)
  // The same entry in another block.
  b.say(placing(b, [[a.inc, entry]]))
  exchangeAll([a, b])
  t.is(b.engine.chain.refused.entries, 1)
  t.is(b.ledger(), before)
  agree(t, [a, b])
})

test('a miner that keeps its blocks to itself takes nothing from others: all changes stay', (t) => {
  const [a, b, eve] = devices(t, 3) as [ChainDevice, ChainDevice, ChainDevice]
  a.make('common')
  a.mine()
  exchangeAll([a, b, eve])
  const fast = (d: ChainDevice) => {
    d.clockMs += 200
  }
  for (let i = 0; i < 8; i++) {
    fast(eve)
    if (i === 0) eve.make('of eve')
    eve.mine()
  }
  for (let i = 0; i < 4; i++) {
    const d = i % 2 ? a : b
    fast(d)
    d.make(`of ${d.inc}, ${i}`)
    d.mine()
    exchangeAll([a, b])
  }
  agree(t, [a, b, eve])
  t.ok(a.engine.chain.deepest >= 4, 'the others went over to its branch')
  t.alike(a.names(), ['common', 'of 1, 1', 'of 1, 3', 'of 2, 0', 'of 2, 2', 'of eve'])
  b.mine()
  agree(t, [a, b, eve])
  t.ok(a.engine.chain.heightOf(a.inc, 1), 'and what they wrote is placed anew')
})

test('a miner that has seen a long branch cannot go back behind it', (t) => {
  const [a, eve] = devices(t, 2) as [ChainDevice, ChainDevice]
  a.mine()
  exchangeAll([a, eve])
  const old = templateOf(eve)
  for (let i = 0; i < 60; i++) {
    // The time that an empty block takes.
    a.clockMs += 12_000
    a.mine()
  }
  eve.clockMs = a.clockMs
  exchangeAll([a, eve])
  eve.say(signBlock(old.header, findNonce(sealOf(old.header), 16, 0, 1e7)!, old.heads, eve.keys.secretKey))
  exchangeAll([a, eve])
  t.is(a.engine.chain.refused.fork, 1)
  agree(t, [a, eve])
})

test('what is deep enough for all devices is final: it goes from the tables, and a restart knows it', (t) => {
  const list = devices(t, 2)
  const [a, b] = list as [ChainDevice, ChainDevice]
  for (let i = 0; i < FINAL_DEPTH + 20; i++) {
    const d = i % 2 ? a : b
    d.make(`file ${i}`, S_IFREG | 0o600)
    for (const o of list) o.clockMs += 300
    // Create one fork: both devices mine a block, and only one block wins.
    if (i === 3) b.mine()
    d.mine()
    exchangeAll(list)
  }
  t.is(a.engine.chain.deepest + b.engine.chain.deepest, 1)
  for (const d of list) d.commit(true)
  exchangeAll(list)
  const before = a.dump()
  for (const d of list) t.ok(d.engine.settle(list.map((o) => [o.inc])) > 0)
  t.ok(a.engine.chain.base.height > 5)
  t.ok([...a.engine.chain.nodes].length <= FINAL_DEPTH + 20 - a.engine.chain.base.height + 1)
  const known = list.map((d) => [...d.engine.chain.nodes].length)
  for (const d of list) d.engine.reload()
  t.alike(
    list.map((d) => [...d.engine.chain.nodes].length),
    known,
    'what is final, and the other branch, is not read again',
  )
  t.is(a.dump(), before)
  b.make('later')
  b.mine()
  agree(t, list)
  t.is(a.engine.chain.tip.height, FINAL_DEPTH + 21)
})

test('an entry keeps its block when a later block places only an acknowledgement of its device, also after a restart', (t) => {
  const [a, b] = devices(t, 2, `${ORDER}&NumCoinsPerFileCreate=0`) as [ChainDevice, ChainDevice]
  a.make('first')
  a.commit()
  exchangeAll([a, b])
  b.mine()
  b.make('second')
  exchangeAll([a, b])
  a.commit(true)
  exchangeAll([a, b])
  b.mine()
  agree(t, [a, b])
  const heights = (d: ChainDevice) => d.engine.timeline.tail.map((e) => `${e.inc}/${e.seq} in ${e.height}`)
  const before = heights(b)
  t.alike(before.slice(0, 1), ['1/1 in 1'])
  t.ok(before.includes('1/2 in 2'))
  b.engine.reload()
  t.alike(heights(b), before)
  t.is(b.engine.tables.heightOfOp(a.inc, 1), 1, 'confirmations count from that block')
})

test('records: a name is made once, whoever asks; none is lost or doubled when branches meet', (t) => {
  const [a, b] = devices(t, 2) as [ChainDevice, ChainDevice]
  const record = (d: ChainDevice, action: 'create' | 'append' | 'delete', text = '') =>
    d.submit({
      type: 'record',
      action,
      name: Buffer.from('log'),
      data: action === 'append' ? Buffer.alloc(512, text) : Buffer.alloc(0),
    })
  for (const d of [a, b]) {
    record(d, 'create')
    for (let i = 0; i < 3; i++) {
      record(d, 'append', `${d.inc}${i}`)
      d.clockMs += 100
      d.mine()
    }
  }
  b.mine()
  agree(t, [a, b])
  // Device a has lost the coins from its own branch, and must mine new ones to pay.
  for (let i = 0; i < 4; i++) a.mine()
  agree(t, [a, b])
  const read = (d: ChainDevice) =>
    Array.from({ length: d.engine.tables.records.count(Buffer.from('log'))! }, (_, n) =>
      d.engine.tables.records.read(Buffer.from('log'), n)!.subarray(0, 2).toString(),
    )
  t.alike(read(a), read(b))
  t.alike(read(a).sort(), ['10', '11', '12', '20', '21', '22'])
  record(a, 'delete')
  a.mine()
  agree(t, [a, b])
  t.alike(b.engine.tables.records.names(), [])
})
