/** The cases in which `merge-2` keeps a merge from depending on when a device learns that entries are final. */
import test from 'brittle'
import { failureOf } from '../helpers/scripted-merges.js'

const SCRIPTS = {
  'a replaced log comes to equal its successor': `
    1 relog f 2, 1 sync f 0, 1 relog f 2, 2 append f 0, 1 append f 0, 1 append f 2`,
  'two logs get the same backup name': `
    1 append f-wal 0, 3 append f 0, 1 sync f 0, 3 backup f 0, 1 backup f-wal 0, 2 append f 0`,
  'an append finds the stand-in for a backup': `
    3 append f 1, 2 sync f 1, 2 backup f 1, 1 patch f 0, 1 backup f 0, 3 append f 0`,
  'a write finds the stand-in for a backup': `
    3 append f 0, 3 append 1 0, 1 sync 1 0, 2 write 1 0, 3 backup f 0, 2 backup 1 0, 1 write 1 0`,
  'a write finds the copy that it has made': `
    2 append 0 1, 1 append f 1, 2 empty 0 1, 2 sync 0 0, 2 rm 0 1, 2 empty f 0, 1 empty f 1`,
  'a write finds a copy that an earlier resolution has made': `
    1 append f 0, 2 append f 0, 1 exchange f 0, 2 append f 0, 3 append f 0, 3 append 0 0, 1 download f 0,
    3 download 0 0, 3 append 0 0, 2 exchange 0 0, 3 sync f 0, 3 download 0 0, 3 sync 0 0, 1 append 0 0,
    1 download 0 0, 3 exchange f 0, 3 append 0 0, 3 download 0 0`,
  'a dropped copy has the number that a new one needs': `
    3 append 0 0, 2 write 0 0, 1 pull 1 0, 1 exchange 0 0, 3 write 1 0, 2 append 0 0, 2 sync 1 0, 2 write f 0,
    2 backup 1 0, 1 backup 1 0, 1 append f 0, 1 backup 0 0, 2 backup f 0, 1 sync 1 0, 2 backup 0 0, 3 write 0 0`,
}

for (const [what, script] of Object.entries(SCRIPTS)) {
  test(`devices agree if ${what}`, (t) => {
    t.is(failureOf(script.trim().split(/,\s+/)), undefined)
  })
}
