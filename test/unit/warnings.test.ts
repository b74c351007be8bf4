/** The warnings that `dfs status` shows. */
import test from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'

test('status has a warning for as long as it lasts, and the latest text of each', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close())
  t.alike((await drive.status()).warnings, [])
  drive.warnings.set('disk', 'the disk is slow')
  drive.warnings.set('clock', 'the clock is wrong')
  drive.warnings.set('disk', 'the disk is full')
  t.alike((await drive.status()).warnings, ['the disk is full', 'the clock is wrong'])
  drive.warnings.clear('disk')
  drive.warnings.clear('never set')
  t.alike((await drive.status()).warnings, ['the clock is wrong'])
})
