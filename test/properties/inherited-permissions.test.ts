/** A change of permissions reaches the concurrent versions of its file, in the merge itself and in every order. */
import test from 'brittle'
import { ACL_ACCESS } from '../../lib/tree/acl.js'
import { find } from '../helpers/convergence/calls.js'
import { orders } from '../helpers/convergence/outcomes.js'
import { parse, playing } from '../helpers/convergence/play.js'
import { namesOf } from '../helpers/convergence/view.js'
import { Witness } from '../helpers/convergence/witness.js'

const FILE = '1 create f, 1 write f 1, 1 sync'
const byRename = (text: number) => `create tmp, write tmp ${text}, mv tmp f`
const withBackup = (text: number) => `mv f f~, create f, write f ${text}, rm f~`

/** For each text, the permissions of the files that have it, such as `2=600` or `2=640:5+acl`. Without a review. */
function permissionsAfter(script: string) {
  const steps = parse(script)
  const devices = Array.from({ length: Math.max(2, ...steps.map((step) => parseInt(step))) }, () => ({}))
  return playing(devices, (play) => {
    play.witness = new Witness()
    for (const step of steps) if (!play.step(step)) throw new Error(`${script}: ${step} is impossible`)
    play.finish()
    const [d] = play.devices
    const described = namesOf(d).flatMap(({ path, lines }) => {
      if (lines.length === 0) return []
      const inode = find(d, path.slice(1)).inode!
      const [owner, acl] = [inode.uid ? `:${inode.uid}` : '', d.tree.getXattr(inode, ACL_ACCESS) ? '+acl' : '']
      return `${lines.join('+')}=${(inode.mode & 0o777).toString(8)}${owner}${acl}`
    })
    return [...new Set(described)].sort().join(' ')
  })
}

function check(title: string, start: string, cases: string[][]) {
  test(title, (t) => {
    for (const [one, other, ...expected] of cases) {
      const results = orders(parse(one), parse(other)).map((steps) => permissionsAfter(`${start}, ${steps.join(', ')}`))
      t.alike([...new Set(results)].sort(), expected, `${one} | ${other}`)
    }
  })
}

check('a save gets the changes that its device had not seen', FILE, [
  ...[byRename(2), withBackup(2), `${byRename(3)}, ${withBackup(2)}`].flatMap((save) => [
    ['chmod f 0o600', save, '2=600'],
    ['chmod f 0o755', save, '2=755'],
    ['share f 5', save, '2=640+acl'],
    ['chmod f 0o600, chown f 5', save, '2=600:5'],
  ]),
  ['chmod f 0o600', 'create tmp, write tmp 2, swap tmp f, rm tmp', '2=600'],
  ['chmod f 0o600', 'mv f f~, create f, write f 2', '1=600 2=600'],
  ['chmod f 0o755', `${byRename(2)}, forget, chmod f 0o600`, '2=700'],
])

check('an editor that sets the former mode last undoes no change', FILE, [
  ['chmod f 0o640', 'mv f f~, create f, chmod f 0o600, write f 2, chmod f 0o644, rm f~', '2=640'],
  ['chmod f 0o755', 'mv f f~, create f, chmod f 0o600, write f 2, chmod f 0o644, rm f~', '2=755'],
])

check('a file that only takes the name gets only the restrictions', FILE, [
  ['chmod f 0o600', `stranger, ${byRename(2)}`, '2=600'],
  ['chown f 5, chmod f 0o600', `stranger, ${byRename(2)}`, '2=600:5'],
  ['chmod f 0o755', `stranger, ${byRename(2)}`, '2=644'],
  ['chmod f 0o600', 'rm f, forget, create f, write f 2', '2=644'],
])

check('both sides of a conflict become private', FILE, [
  ['write f 2, chmod f 0o600', byRename(3), '2=600 3=600'],
  ['write f 2, chmod f 0o600', 'mv f f~, create f, write f 3', '1=600 2=600 3=600'],
  [byRename(2), 'create tmp, chmod tmp 0o600, write tmp 3, mv tmp f', '2=600 3=600'],
  [`${byRename(2)}, chmod f 0o600`, 'mv f f~, create f, write f 3', '1=600 2=600 3=600'],
  ['write f 2, chown f 5, chmod f 0o600', 'write f 3', '2=600:5 3=600:5'],
  [`${byRename(2)}, chmod f 0o600`, 'write f 3', '2=600 3=600'],
  [`${byRename(2)}, chmod f 0o600`, byRename(3), '2=600 3=600'],
  [`${byRename(4)}, ${byRename(2)}, chmod f 0o600`, 'write f 5, write f 3', '2=600 3=600', '2=600 3=600 4=600'],
  ['write f 2, share f 5', 'write f 3', '2=600 3=640+acl', '2=640+acl 3=600', '2=640+acl 3=640+acl'],
])

check(
  'a private conflict copy passes to the new owner of its file',
  `1 create f, 1 chown f 6, 1 chmod f 0o600, 1 sync`,
  [['write f 2, chown f 5', 'write f 3', '2=600:5 3=600:5']],
)

check('saves alone change no permissions', FILE, [
  [`create tmp, chmod tmp 0o600, write tmp 2, chmod tmp 0o644, mv tmp f`, withBackup(3), '2=644 3=644'],
  ['write f 2', withBackup(3), '2=644 3=644'],
])

check(
  'a copy becomes private although its conflict is resolved elsewhere',
  `${FILE}, 1 write f 2, 2 write f 3, 1 sync`,
  [
    ['chmod f 0o600, write 0 4', 'mv 0 g', '3=600 4=600'],
    ['chmod f 0o600, write 0 4', 'mv 0 f', '4=600'],
  ],
)

test('a version that was written in a private folder comes back private', (t) => {
  for (const steps of orders(parse('mv f d/f, create f, write d/f 2'), parse('write f 3')))
    t.ok(permissionsAfter(`1 mkprivate d, ${FILE}, ${steps.join(', ')}`).includes('2=600'), steps.join(', '))
})

test('contents stay private if the union of two folders that protected them parts', (t) => {
  const [mine, theirs] = ['1 mkdir d, 1 create d/f, 1 write d/f 1', '2 mkprivate d']
  for (const calls of ['2 write d/f 2', '2 create d/g, 2 write d/g 2', '2 create g, 2 write g 2, 2 mv g d/g']) {
    t.ok(
      permissionsAfter(`${mine}, ${theirs}, 2 pull 1, ${calls}, 1 mv d e`).includes('2=6'),
      'the witness checks who reads it',
    )
    t.ok(permissionsAfter(`${mine}, ${theirs}, 2 pull 1, 1 mv d e, ${calls}`).includes('2=600'), calls)
    t.ok(permissionsAfter(`${mine}, 2 pull 1, 2 chmod d 0o700, ${calls}, 1 mv d e`).includes('2=644'), 'no union')
  }
})

test('a change of a union does not open the half that has another owner or ACL', (t) => {
  const start = '1 mkdir e, 1 sync, 1 mkdir d, 2 mkprivate d &, 2 create d/f &, 2 write d/f 1'
  const folderAfter = (steps: string) =>
    playing([{}, {}], (play) => {
      play.witness = new Witness()
      for (const step of parse(`${start}, ${steps}, 2 mv d e/d`)) play.step(step)
      play.finish()
      const { mode, uid } = find(play.devices[0], 'e/d').inode!
      return `${(mode & 0o777).toString(8)}:${uid}`
    })
  t.is(folderAfter('1 share d 6, 1 pull 2, 1 chmod d 0o750'), '700:0')
  t.is(folderAfter('1 chown d 5, 1 pull 2, 1 chmod d 0o750'), '700:0')
  t.is(folderAfter('1 chown d 5, 1 pull 2, 1 chown d 5'), '700:0')
  t.is(folderAfter('1 pull 2, 1 chmod d 0o750'), '750:0')
  t.is(folderAfter('1 pull 2, 1 chown d 5'), '700:5')
})

test('the device that restricts a save also restricts the earlier version whose move arrives late', (t) => {
  const saves = [byRename(2), byRename(3)].flatMap((save) => parse(save).map((step) => `1 ${step}`))
  t.is(permissionsAfter(`${FILE}, ${saves.join(', ')}, 1 forget, 2 mv f g, 1 chmod f 0o600`), '1=600 3=600')
})
