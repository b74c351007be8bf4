/** Small content is stored in the index instead of a segment. A drained device must give it up too. */
import test from 'brittle'
import { GRACE_MS } from '../../lib/limits.js'
import { Household } from '../helpers/household.js'
import { read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

test('a drained device gives up small content although its segments are empty', async (t) => {
  const home = new Household(t)
  const [{ drive: desk }, { drive: box }] = [await home.add('desk'), await home.add('box')]
  await desk.setConfig('replication', '1')
  await desk.setDevice((await desk.status()).device, { isDrained: true })
  await until('the desktop is to keep nothing', () => desk.cache.limitBytes === 0)
  const { collector, cache } = desk
  const spill = collector.spill.bind(collector)
  let before: { hasInline: boolean; segmentBytes: number } | undefined
  collector.spill = () => {
    before ??= { hasInline: collector.hasInline, segmentBytes: cache.usedBytes }
    return spill()
  }

  await write(desk, '/last', Buffer.from('words'))
  await until('the cache begins to shrink', () => before)
  t.alike(before, { hasInline: true, segmentBytes: 0 }, 'the only content was in the index')
  await desk.waitPlaced()
  // Each change of the placement starts the grace period again.
  const hasGone = async () => {
    home.skip(GRACE_MS)
    return (await desk.locality('/last')).bytesHere === 0
  }
  await until('the content has gone', hasGone, { everyMs: 1000 })
  t.absent(collector.hasInline)
  t.is(String(await read(box, '/last')), 'words')
})
