/** Which real programs on a mount are recorded as saving a file. */
import test from 'brittle'
import type { Succession } from '../../lib/log/facts.js'
import { MountedDevices } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'

const VIM = `vim -u NONE -i NONE -Nnes --cmd 'set backupcopy=no backup backupext=.anything backupskip=' -c 's/o/x/' -c wq f`
const IN_TWO_THREADS = `const fs = require('fs'); fs.promises.readFile('f').then((text) => (fs.writeFileSync('t', text), fs.renameSync('t', 'f')))`

/** Each replaces the file `f`. */
const COMMANDS: [command: string, isSave: boolean][] = [
  [VIM, true],
  ['sed -i s/o/x/ f', true],
  [`bash -c 'sort f > t; mv t f'`, true],
  [`'${process.execPath}' -e "${IN_TWO_THREADS}"`, true],
  ['cat f; curl -so t file:///etc/passwd; mv t f', false],
  ['rsync -t /etc/passwd f', false],
  ['cp -b /etc/passwd f', false],
]

test('a file is a save only if its program has made it from the old one', async (t) => {
  need('vim', 'curl', 'rsync')
  const [device] = (await MountedDevices.start(t, ['desk'])).all
  const { drive } = device
  const recorded: (Succession | undefined)[] = []
  const submit = drive.engine.submit.bind(drive.engine)
  drive.engine.submit = (op, ...rest) => (
    recorded.push('facts' in op ? op.facts?.succession : undefined),
    submit(op, ...rest)
  )
  for (const [i, [command, isSave]] of COMMANDS.entries()) {
    await drive.mkdir(`/${i}`)
    await drive.fs.writeFile(`/${i}/f`, 'old\n')
    const predecessor = (await drive.stat(`/${i}/f`)).ino
    await device.sh(`cd ${i}; ${command}`)
    const { ino } = await drive.stat(`/${i}/f`)
    t.alike(recorded.splice(0).filter(Boolean), [{ ino, predecessor, isSave }], command)
  }
})
