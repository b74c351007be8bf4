/** How the only voter of a drive asks the connected devices whether it is still a voter. */
import test from 'brittle'
import { Duplex } from 'node:stream'
import { setImmediate as turn } from 'node:timers/promises'
import type { DeviceLink } from '../../lib/order/quorum/member/link.js'
import { Witnesses } from '../../lib/order/quorum/member/witnesses.js'

/** A link to a device that answers only when the test says so. */
function slowLink() {
  const streams: Duplex[] = []
  const link: DeviceLink = {
    id: 'bert',
    name: 'bert',
    role: 'full',
    rttMs: 1,
    open() {
      const stream = new Duplex({ read() {}, write: (_bytes, _encoding, done) => done() })
      streams.push(stream)
      return stream
    },
  }
  const answer = async (...ids: string[]) => {
    for (const stream of streams) stream.push(`${JSON.stringify({ voters: { ids } })}\n`)
    await turn()
  }
  return { link, streams, answer }
}

test('a device is asked again only after it has answered', async (t) => {
  const { link, streams, answer } = slowLink()
  const witnesses = new Witnesses('anna', new Map([[link.id, link]]))
  for (let i = 0; i < 100; i++) witnesses.find()
  t.is(streams.length, 1)
  await answer('bert')
  t.ok(witnesses.isEmpty)

  witnesses.find()
  t.is(streams.length, 2)
  await answer('anna')
  t.absent(witnesses.isEmpty)
})

test('a device that reconnects is asked at once, and only its new answer counts', async (t) => {
  const [first, second] = [slowLink(), slowLink()]
  const links = new Map([['bert', first.link]])
  const witnesses = new Witnesses('anna', links)
  witnesses.find()
  witnesses.down(first.link)
  links.set('bert', second.link)
  witnesses.find()
  await first.answer('anna')
  t.ok(witnesses.isEmpty)
  await second.answer('anna')
  t.absent(witnesses.isEmpty)
})
