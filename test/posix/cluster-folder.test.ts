import test from 'brittle'
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import { removeNode, type Node } from '../../bin/cluster/folder.js'
import { mountInChild, mountpoint } from '../helpers/memmount.js'
import { codeOf } from '../helpers/scratch.js'

test('the folder of a node is not deleted while something is mounted in it', async (t) => {
  const folder = await mountpoint(t)
  t.is((await mountInChild(t, folder)).said, 'mounted')
  await fs.writeFile(join(folder, 'file'), 'kept')
  t.is(await codeOf(() => removeNode({ folder } as Node)), 'MOUNTPOINT_BUSY')
  t.is(await fs.readFile(join(folder, 'file'), 'utf8'), 'kept')
})
