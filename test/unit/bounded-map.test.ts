import test from 'brittle'
import { BoundedMap } from '../../lib/util/bounded-map.js'

function fullMap(): { map: BoundedMap<string, number>; evicted: number[] } {
  const evicted: number[] = []
  return { map: new BoundedMap<string, number>(2, (value) => evicted.push(value)).set('a', 0).set('b', 1), evicted }
}

test('a full map evicts its oldest entry for a new key', (t) => {
  const { map, evicted } = fullMap()
  map.set('c', 2).set('d', 3)
  t.alike([...map.keys()], ['c', 'd'])
  t.alike(evicted, [0, 1])
})

test('reading or replacing a value evicts nothing and does not change its age', (t) => {
  const { map, evicted } = fullMap()
  t.is(map.set('a', 5).get('a'), 5)
  t.alike(evicted, [])
  map.set('c', 2)
  t.alike(evicted, [5])
})

test('a touched entry is evicted last, and touching a missing key adds nothing', (t) => {
  const { map } = fullMap()
  t.is(map.touch('a'), 0)
  t.is(map.touch('missing'), undefined)
  t.alike([...map.set('c', 2).keys()], ['a', 'c'])
})

test('deleted and cleared entries make room without being reported as evicted', (t) => {
  const { map, evicted } = fullMap()
  map.delete('b')
  t.alike([...map.set('c', 2).keys()], ['a', 'c'])
  map.clear()
  t.alike(evicted, [])
})
