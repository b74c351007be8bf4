/** A drive whose history was turned off must still make the snapshots that joining and backups need. */
import test from 'brittle'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { until } from '../helpers/until.js'

for (const by of ['this version', 'an older version']) {
  test(`a device joins after ${by} has turned the history off`, async (t) => {
    const first = await LinkedDrive.create(t)
    const { settings, replica, db, journal } = first.drive
    for (const retention of ['auto', '0']) {
      settings.set('retention', retention)
      await first.write('/file', Buffer.from(retention))
      await until('the setting applies', () => replica.history.isOn() === (retention !== '0'))
    }
    if (by === 'an older version') db.setMeta('history_from', Number.MAX_SAFE_INTEGER)
    journal.touched()
    await first.drive.sync()
    const second = await first.join(t)
    await second.has('/file', Buffer.from('0'))
    t.is(second.drive.replica.history.fromMs, Infinity, 'the new device has no history')
    second.drive.settings.set('retention', '1h')
    t.ok(second.drive.replica.history.isOn() && second.drive.replica.history.fromMs <= Date.now(), 'it can start one')
  })
}
