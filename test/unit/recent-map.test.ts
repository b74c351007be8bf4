import test from 'brittle'
import { RecentMap } from '../../lib/util/recent-map.js'

test('a map of recent entries has the last half, and never more than all of its capacity', (t) => {
  const map = new RecentMap<number, string>(100)
  for (let n = 0; n < 1000; n++) {
    map.set(n, `${n}`)
    for (let last = Math.max(0, n - 49); last <= n; last++)
      if (map.get(last) !== `${last}`) t.fail(`${last} is gone after ${n}`)
    if ([...map].length > 100) t.fail('too many')
  }
  t.absent(map.has(0))
  map.set(999, 'again')
  t.is(map.get(999), 'again')
  t.ok(map.delete(999))
  t.absent(map.has(999))
  t.absent(map.delete(999))
})
