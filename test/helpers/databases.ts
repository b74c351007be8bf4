/** SQLite databases on mounted devices, and the versions of a file that a conflict leaves. */
import type { Assert } from 'brittle'
import type { MountedDevice, MountedDevices } from './mounted-devices.js'

export const MODES = ['delete', 'wal'] as const
export const add = (who: string, rows = 5): string =>
  `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${rows}) insert into t select '${who}', randomblob(300) from n;`
export const create = (mode: string): string =>
  `pragma journal_mode = ${mode}; create table t(who, pad); create index i on t(who, pad); ${add('base', 50)}`
export const WHO = "select group_concat(who, '+') from (select distinct who from t where who != 'base' order by 1);"

/**
 * Returns the content of each version of a file, starting with the one under the original name. Checks that all others
 * are listed as conflict copies.
 */
async function versionsOf(
  t: Assert,
  devices: MountedDevices,
  stem: string,
  read: (d: MountedDevice, name: string) => Promise<string>,
) {
  await devices.settle()
  const found: string[][] = []
  for (const device of devices.all) {
    const names = (await device.sh('ls'))
      .split('\n')
      .filter((name) => name.split(/[. ]/)[0] === stem && !/-(wal|shm|journal)$/.test(name))
    const copies = names.filter((name) => name.includes('(conflict'))
    const listed = (await device.drive.conflicts()).map(({ aside }) => aside.path.toString().slice(1))
    t.alike(
      copies.filter((name) => !listed.includes(name)),
      [],
      `${stem}: every copy is listed`,
    )
    const texts = []
    for (const name of [...names.filter((one) => !copies.includes(one)), ...copies])
      texts.push(await read(device, name))
    found.push(texts)
    await devices.settle()
  }
  for (const texts of found.slice(1)) t.alike(texts, found[0], `${stem}: all devices show the same`)
  return found[0]
}

export const databases = (t: Assert, devices: MountedDevices, stem: string): Promise<string[]> =>
  versionsOf(t, devices, stem, async (device, name) =>
    (await device.sql(name, `pragma integrity_check; ${WHO}`)).replace('ok\n', ''),
  )
export const texts = (t: Assert, devices: MountedDevices, stem: string): Promise<string[]> =>
  versionsOf(t, devices, stem, (device, name) => device.sh(`cat "${name}"`))

export async function checkStores(t: Assert, devices: MountedDevices): Promise<void> {
  for (const { drive } of devices.all) t.alike((await drive.fsck({ data: true })).problems, [])
}
