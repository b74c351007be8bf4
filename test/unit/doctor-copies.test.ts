import test from 'brittle'
import { copiesOutcome, type CopyFacts } from '../../bin/doctor/copies.js'
import { parseMountTable } from '../../lib/util/mount-table.js'

function facts(options: string, others: Partial<CopyFacts>): CopyFacts {
  const table = parseMountTable(
    `1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / /mnt/my\\040drive rw - fuse.dfs dfs rw,${options}\n`,
  )
  const nothing = { updatedb: undefined, isKde: false, hasThumbnails: false, indexers: [] }
  return { mountpoints: ['/mnt/my drive'], table, ...nothing, ...others }
}

test('doctor warns of updatedb only if it scans the mount', (t) => {
  for (const [options, updatedb, result] of [
    ['user_id=0', 'PRUNEFS="NFS fuse.gocryptfs"\nPRUNEPATHS="/tmp /mn"', 'warning'],
    ['user_id=1000,allow_other', '# PRUNEFS="fuse.dfs"', 'warning'],
    ['user_id=1000', '', 'ok'],
    ['user_id=0', undefined, 'ok'],
    ['user_id=0', 'PRUNEFS = "NFS FUSE.DFS"', 'ok'],
    ['user_id=0', 'PRUNEPATHS="/tmp /mnt"', 'ok'],
    ['user_id=0', 'PRUNENAMES=".git mnt"', 'ok'],
  ] as const)
    t.is(copiesOutcome(facts(options, { updatedb })).result, result, `${options} with ${updatedb}`)
})

test('doctor names each program that applies, and its remedy', (t) => {
  const indexers = [{ name: 'Recoll', fix: 'Skip it.' }]
  const { text, fix } = copiesOutcome(facts('user_id=1000', { isKde: true, hasThumbnails: true, indexers }))
  t.ok(/KDE.*thumbnails.*Recoll/.test(text) && !text.includes('updatedb'), text)
  t.ok(/Shift\+Delete.*thumbnails.*Skip it/.test(fix!), fix)
})
