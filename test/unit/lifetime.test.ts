/** How a device closes: in phases, completely, and also after a failed open. */
import test from 'brittle'
import { readdirSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { Lifetime } from '../../lib/util/lifetime.js'
import { Port } from '../../lib/util/port.js'
import { Signal } from '../../lib/util/signal.js'
import { scratchDir } from '../helpers/scratch.js'

function openFilesIn(dir: string): string[] {
  const targets = readdirSync('/proc/self/fd').map((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`)
    } catch {
      return ''
    }
  })
  return targets.filter((path) => path.startsWith(`${dir}/`))
}

test('every step runs, phase by phase, and the first error is thrown', async (t) => {
  const life = new Lifetime()
  const ran: string[] = []
  const step = (name: string, error?: Error) => (isSound: boolean) => {
    ran.push(`${name} ${isSound}`)
    if (error) throw error
  }
  life.defer('release', step('lock'))
  life.defer('upkeep', step('lower', new Error('second')))
  life.defer('upkeep', step('higher', new Error('first')))
  life.inTurn('intake', [step('one'), step('two')])
  await t.exception(life.close(), /first/)
  await t.exception(life.close(), /first/)
  t.alike(ran, ['one true', 'two true', 'higher true', 'lower false', 'lock false'])
})

test('a drive closes its parts in the order that keeps its data', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  const closed: string[] = []
  const order = [
    'retention',
    'former',
    'placement',
    'receipts',
    'repair',
    'cache',
    'tiering',
    'contentHashes',
    'reader',
    'arrivals',
    'files',
    'engine',
    'pool',
    'journal',
    'store',
    'db',
    'space',
  ] as const
  for (const name of order) {
    const part: { close(): unknown } = drive[name]
    const close = part.close.bind(part)
    part.close = () => {
      closed.push(name)
      return close()
    }
  }
  await drive.close()
  t.alike(closed, [...order])
})

test('a drive binds all ports that do not need a network', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1 })
  const { space, journal, inbox, replica } = drive
  t.ok(
    [space.roomMaker, journal.pending, inbox.openFiles, replica.finality, replica.applier.order].every(
      (port) => port.isBound,
    ),
  )
})

test('a create or an open that fails late leaves nothing open, and the store can be used', async (t) => {
  const dir = join(scratchDir(t), 'store')
  const passphrase = Object.defineProperty(Buffer.from('secret'), 'length', {
    get: () => {
      throw new Error('late')
    },
  })
  await t.exception(Drive.create(dir, { passphrase }), /late/)
  t.alike(openFilesIn(dir), [])
  await (await Drive.create(dir)).close()
  const broken = (): never => {
    throw new Error('late')
  }
  await t.exception(Drive.open(dir, { clock: { now: broken, nowMs: broken } }), /late/)
  t.alike(openFilesIn(dir), [])
  await (await Drive.open(dir)).close()
})

test('a listener that unsubscribes does not disturb the others', (t) => {
  const signal = new Signal<[n: number]>()
  const heard: string[] = []
  const stop = signal.on((n) => {
    heard.push(`first ${n}`)
    stop()
  })
  signal.on((n) => heard.push(`second ${n}`))
  signal.emit(1)
  signal.emit(2)
  t.alike(heard, ['first 1', 'second 1', 'second 2'])
})

test('a port has one answering part at a time', async (t) => {
  const port = new Port('fallback')
  const unbind = port.bind('first')
  await t.exception(() => port.bind('second'), /twice/)
  unbind()
  t.is(port.to, 'fallback')
  port.bind('second')
  unbind()
  t.is(port.to, 'second')
})
