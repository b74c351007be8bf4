/** An absent setting means the same on every drive, whichever program or release has created it. */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { scratchDir } from '../helpers/scratch.js'

const SAFE = {
  retention: 'auto',
  locks: 'connected',
  'late-files': 'keep',
  'whole-folders': 'on',
  previews: 'local',
  'upload-copies': 'auto',
  'set-aside': 'auto',
} as const

function applying(drive: Drive) {
  return Object.fromEntries(Object.keys(SAFE).map((name) => [name, drive.settings.get(name as keyof typeof SAFE)]))
}

function store(drive: Drive, name: string, value: string) {
  const ctime = { sec: 1, nsec: 0 }
  return drive.engine.submit({
    type: 'xattr',
    ino: ROOT_INO,
    name: Buffer.from(`dfs.${name}`),
    value: Buffer.from(value),
    ctime,
  })
}

test('a drive of the library has the safe defaults, and none of them is written', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  t.alike(applying(drive), SAFE)
  t.alike(drive.tree.xattrNames(drive.tree.get(ROOT_INO)!), [])
  await drive.fs.writeFile('/letter', 'text')
  await drive.sync()
  await drive.rm('/letter')
  await drive.undelete('/letter')
  t.is(await drive.fs.readFile('/letter', 'utf8'), 'text')
})

test('a value that the user has set stays, until it is unset', async (t) => {
  const dir = scratchDir(t)
  await (await Drive.create(dir, { retention: '0', locks: 'local' })).close()
  const drive = await Drive.open(dir)
  t.teardown(() => drive.close())
  t.alike(applying(drive), { ...SAFE, retention: '0', locks: 'local' })
  t.absent(drive.replica.history.isOn())
  for (const name of ['retention', 'locks']) await drive.setConfig(name, null)
  t.alike(applying(drive), SAFE)
  t.ok((await drive.config()).every(({ value }) => value === null))
  t.ok(drive.replica.history.isOn())
})

test('the defaults that release 1.2 has stored, and values that cannot be understood, have no effect', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  await store(drive, 'default.retention', '0')
  await store(drive, 'whole-folders', 'sometimes')
  await drive.setConfig('retention', null)
  t.alike(applying(drive), SAFE)
  t.alike([drive.settings.isRetentionAuto, drive.settings.keepsFoldersWhole], [true, true])
})
