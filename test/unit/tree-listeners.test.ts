/** The listeners of `Tree.accepted` run in the middle of an op, and may read the tree. */
import test from 'brittle'
import { INO_HIGH, ROOT_INO, S_IFREG } from '../../lib/tree/inode.js'
import { TestTree } from '../helpers/tree.js'

test('a listener that looks up a name does not change the name of a create or a rename', (t) => {
  const { tree, chunkNumber } = new TestTree()
  const at = (name: string) => tree.lookup(tree.get(ROOT_INO)!, Buffer.from(name))
  tree.accepted.on(() => at('other'))
  const ino = INO_HIGH + 2
  const common = { parent: ROOT_INO, name: Buffer.from('a'), ino, time: { sec: 2, nsec: 0 } }
  tree.applyNew({ type: 'create', ...common, mode: S_IFREG, uid: 0, gid: 0, rdev: 0 }, INO_HIGH + 1, chunkNumber)
  t.alike(['a', 'b', 'other'].map(at), [ino, 0, 0])
  const to = { newParent: ROOT_INO, newName: Buffer.from('b'), over: 0, exchange: false }
  tree.applyNew({ type: 'rename', ...common, ...to }, INO_HIGH + 2, chunkNumber)
  t.alike(['a', 'b', 'other'].map(at), [0, ino, 0])
})
