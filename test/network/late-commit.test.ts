/** Another device rolls back a transaction of which it has all pages, while the writer goes on to commit it. */
import test from 'brittle'
import { add, checkStores, create, databases } from '../helpers/databases.js'
import { MountedDevices, Program } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

/** The last step of a commit in each journal mode. SQLite itself cannot be paused before it. */
const COMMITS = {
  delete: "os.unlink(path + '-journal')",
  truncate: 'os.ftruncate(journal, 0); os.fsync(journal)',
  persist: 'os.pwrite(journal, bytes(28), 0); os.fsync(journal)',
}
const PYTHON = ['-uc', 'import fcntl, os, sys\nfor line in sys.stdin: exec(line)']

test('a commit survives the rollback of its journal on another device', async (t) => {
  need('sqlite3', 'python3')
  const dir = scratchDir(t)
  const steps = [create('delete'), '.shell cp new old', `begin; ${add('a')}`, '.shell ln new-journal undo', 'commit']
  await must('sqlite3', ['new', ...steps], { cwd: dir })
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  for (const [mode, commit] of Object.entries(COMMITS)) {
    for (const when of ['apart', 'reconnected']) {
      const stem = `${mode}-${when}`
      await a.sh(`cp '${dir}/old' ${stem}.db`)
      const writer = new Program(t, 'python3', PYTHON, (mark) => `print('${mark}')`)
      const write = (fd: string, source: string) =>
        writer.ask(`os.pwrite(${fd}, open('${dir}/${source}', 'rb').read(), 0); os.fsync(${fd})`)
      await writer.ask(`path = '${a.path(stem)}.db'; main = os.open(path, os.O_RDWR)`)
      await writer.ask('fcntl.lockf(main, fcntl.LOCK_EX, 510, (1 << 30) + 2)')
      await writer.ask("journal = os.open(path + '-journal', os.O_RDWR | os.O_CREAT)")
      await write('journal', 'undo')
      await write('main', 'new')
      await devices.part()
      t.is(await b.sql(`${stem}.db`, "select count(*) from t where who = 'a'"), '0')
      if (when === 'reconnected') await devices.meet()
      await writer.ask(commit)
      await writer.end()
      if (when === 'apart') await devices.meet()
      const versions = await databases(t, devices, stem)
      t.alike(
        versions.filter((who) => who !== 'ok'),
        ['a'],
        stem,
      )
    }
  }
  await checkStores(t, devices)
})
