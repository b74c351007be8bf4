/** Real SQLite finds its own journal after a program was killed and the database was copied, moved or chosen while apart. */
import test from 'brittle'
import { add, checkStores, create, databases, MODES } from '../helpers/databases.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { scratchDir } from '../helpers/scratch.js'

/** Commits rows, and is killed in the middle of a transaction that has reached the disk. */
async function crash(device: MountedDevice, name: string, who: string): Promise<void> {
  const program = device.database(name)
  await program.ask(`pragma wal_autocheckpoint = 0; pragma cache_size = 2; ${add(who)} begin; ${add('undone', 100)}`)
  await program.kill()
}

test('each version of a database has its own journal after crashes on both devices', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  const outside = scratchDir(t)
  const together = async (): Promise<void> => {
    await devices.meet()
    for (const { drive } of [a, b, a]) await drive.afterMerge.flush().then(() => devices.settle())
  }
  for (const mode of MODES) for (const use of ['moved', 'chosen']) await a.sql(`${use}-${mode}.db`, create(mode))
  await devices.part()
  for (const mode of MODES) {
    for (const [device, who] of [
      [a, 'a'],
      [b, 'b'],
    ] as const) {
      await crash(device, `chosen-${mode}.db`, who)
      await device.sh(
        `mkdir -p ${outside}/${who}; cp chosen-${mode}.db* ${outside}/${who}; rm -f ${outside}/${who}/*-shm`,
      )
    }
    const suffix = mode === 'wal' ? '-wal' : '-journal'
    // The merge gives the names to the database of one device and the journal of the other.
    for (const [device, who, part] of [
      [a, 'a', ''],
      [b, 'b', suffix],
      [b, 'b', ''],
      [a, 'a', suffix],
    ] as const) {
      await device.sh(`cp ${outside}/${who}/chosen-${mode}.db${part} copied-${mode}.db${part}`)
      await device.drive.sync()
    }
    await a.sh(`mv moved-${mode}.db there-${mode}.db`)
    await crash(b, `moved-${mode}.db`, 'b')
  }
  await together()
  await devices.part()
  for (const mode of MODES)
    for (const { drive } of devices.all) await drive.resolveConflict(`/chosen-${mode}.db`, 'mine')
  await together()
  for (const mode of MODES) {
    t.alike((await databases(t, devices, `copied-${mode}`)).sort(), ['a', 'b'], `copied, ${mode}`)
    t.alike(await databases(t, devices, `there-${mode}`), ['b'], `moved, ${mode}`)
    t.alike((await databases(t, devices, `chosen-${mode}`)).sort(), ['a', 'b'], `chosen, ${mode}`)
  }
  await checkStores(t, devices)
})
