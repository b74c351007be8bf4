import test from 'brittle'
import { MergedDirs } from '../../mount/merged-directories.js'

test('a merged directory is shown under the number that the kernel has, until that is forgotten', (t) => {
  const aliases = new Map<number, number>()
  const held = new Set([5, 7])
  const resolve = (ino: number): number => {
    const to = aliases.get(ino)
    return to === undefined ? ino : resolve(to)
  }
  const dirs = new MergedDirs(resolve, (ino) => held.has(ino))
  const merge = (from: number, to: number) => {
    aliases.set(from, to)
    dirs.merged(from, to)
  }
  merge(5, 3)
  t.is(dirs.shown(3), 5)
  merge(3, 2)
  t.alike([dirs.shown(2), dirs.nodes(3)], [5, [5]], 'merged once more')
  merge(9, 2)
  t.alike(dirs.nodes(2), [5], 'the kernel does not know the other')
  merge(2, 7)
  t.alike(dirs.nodes(5), [7, 5], 'it knows both: names show what the tree has')
  aliases.delete(5)
  t.alike([dirs.nodes(7), dirs.nodes(5)], [[7], [5]], 'it was taken back')
  merge(5, 7)
  held.delete(7)
  dirs.forget(7)
  t.is(dirs.shown(7), 5)
  dirs.forget(5)
  t.is(dirs.shown(7), 7)
})
