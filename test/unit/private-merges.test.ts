/** No merge makes contents readable to more people (docs/internals/merging.md, "Permissions"). */
import test from 'brittle'
import { ROOT_INO, S_IFDIR, S_IFREG } from '../../lib/tree/inode.js'
import { closedBy, closedByFolders, closing, type Permissions } from '../../lib/tree/permissions.js'
import { parse, playing } from '../helpers/convergence/play.js'
import fc from '../helpers/properties.js'

/** The octal modes of the names in the root, with any owner other than root, after the devices have met. */
function modesAfter(script: string): Record<string, string> {
  return playing([{}, {}], (play) => {
    for (const step of parse(script)) if (!play.step(step)) throw new Error(`impossible: ${step}`)
    play.finish()
    const { tree } = play.devices[0]
    const modes: Record<string, string> = {}
    tree.list(tree.get(ROOT_INO)!, 0, (name, ino) => {
      const { mode, uid } = tree.get(ino)!
      modes[name.toString().replace(/ \(.*/, ' copy')] = (mode & 0o777).toString(8) + (uid ? ` of ${uid}` : '')
      return true
    })
    return modes
  })
}

const FILE = '1 create f, 1 write f, 1 sync'
const COPIED = (device: number, mode: string) => `${device} mkprivate d, ${device} chmod d 0o${mode}`

test('a merge leaves the stricter permissions', (t) => {
  const cases: [script: string, modes: Record<string, string>][] = [
    ['1 mkdir d, 2 mkprivate d', { d: '700' }],
    ['1 mkprivate d, 2 mkdir d', { d: '700' }],
    [`1 mkprivate d, ${COPIED(2, '755')}`, { d: '700' }],
    [`${COPIED(1, '755')}, 2 mkprivate d`, { d: '700' }],
    [`${COPIED(1, '755')}, ${COPIED(2, '775')}`, { d: '775' }],
    [`${COPIED(1, '750')}, ${COPIED(2, '755')}`, { d: '750' }],
    [`1 mkprivate d, 2 mkdir d, 1 sync, 2 chmod d 0o755`, { d: '755' }],
    ['1 mkprivate d, 1 sync, 1 rm d, 1 mkdir d, 2 create d/f', { d: '700' }],
    ['1 create f, 1 chmod f 0o600, 1 append f, 2 create f, 2 append f', { f: '600' }],
    ['1 create f, 1 append f, 2 create f, 2 append f, 1 chmod f 0o600, 1 append f', { f: '600' }],
    [`${FILE}, 1 chmod f 0o600, 1 write f, 2 chmod f 0o755`, { f: '700' }],
    [`${FILE}, 1 chmod f 0o600, 1 sync, 2 chmod f 0o644`, { f: '644' }],
    [`${FILE}, 1 write f, 2 write f, 1 chmod f 0o600`, { f: '600', 'f copy': '600' }],
    [`1 mkprivate d, ${FILE}, 1 mv f d/f, 1 write d/f, 2 mv f g`, { d: '700', g: '600' }],
    [`1 mkdir d, ${FILE}, 1 mv f d/f, 1 write d/f, 2 mv f g`, { d: '755', g: '644' }],
    [`${FILE}, 1 share f 5, 1 sync, 1 share f 6, 1 write f, 2 share f 5`, { f: '600' }],
    [`${FILE}, 1 share f 5, 1 sync, 1 share f 6, 2 share f 6`, { f: '640' }],
    [`${FILE}, 1 share f 5, 1 sync, 2 share f 6, 2 share f 7`, { f: '640' }],
    ['1 mkprivate d, 1 chown d 5, 2 mkprivate d, 2 chown d 5', { d: '700 of 5' }],
    ['1 mkprivate d, 1 chown d 5, 2 mkprivate d, 2 chown d 6', { d: '700' }],
  ]
  for (const [script, modes] of cases) t.alike(modesAfter(script), modes, script)
})

interface User {
  uid: number
  gids: number[]
}

const USERS = [5, 6].flatMap((uid) => [[], [1], [2], [1, 2]].map((gids) => ({ uid, gids })))

/** The access check of acl(5), for a user who is not the owner. */
function may({ uid, gids }: User, bit: number, { mode, gid, acl }: Permissions): boolean {
  const mask = (mode >> 3) & 7
  if (acl?.readUInt32LE(16) === uid) return (acl.readUInt16LE(14) & mask & bit) !== 0
  if (gids.includes(gid)) return ((acl?.readUInt16LE(22) ?? 7) & mask & bit) !== 0
  return (mode & bit) !== 0
}

/** With an ACL, user 5 has an entry of its own. */
function permissions(type: number) {
  const bits = fc.integer({ min: 0, max: 7 })
  return fc
    .tuple(bits, bits, fc.constantFrom(1, 2), fc.option(fc.tuple(bits, bits)))
    .map(([group, other, gid, named]) => {
      const entries = named && [
        [0x01, 7, 0],
        [0x02, named[0], 5],
        [0x04, named[1], 0],
        [0x10, group, 0],
        [0x20, other, 0],
      ]
      const acl = entries
        ? Buffer.from(Uint16Array.of(2, 0, ...entries.flatMap((entry) => [...entry, 0])).buffer)
        : undefined
      return { mode: type | 0o700 | (group << 3) | other, uid: 1, gid, acl }
    })
}

test('nobody gains access to contents that change their file and their folders', async (t) => {
  const [file, folders] = [permissions(S_IFREG), fc.array(permissions(S_IFDIR), { maxLength: 2 })]
  let gained = 0
  await fc.assert(
    fc.property(file, folders, file, folders, (source, left, subject, entered) => {
      const closed = closedBy(subject, source) | closedByFolders(subject, left, entered)
      const reads = (user: User, one: Permissions, above: Permissions[]) =>
        may(user, 4, one) && above.every((folder) => may(user, 1, folder))
      const strangers = USERS.filter((user) => !reads(user, source, left))
      if (strangers.some((user) => reads(user, subject, entered))) gained++
      return !strangers.some((user) => reads(user, { ...subject, mode: closing(subject.mode, closed) }, entered))
    }),
    { numRuns: 5000 },
  )
  t.ok(gained > 100, 'in many of these cases, somebody would have')
})
