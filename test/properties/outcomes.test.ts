/** The results that docs/internals/merging.md promises. outcomes.ts explains their notation. */
import test from 'brittle'
import { ATTRIBUTE, find } from '../helpers/convergence/calls.js'
import { orders, outcomeOf, outcomesOf } from '../helpers/convergence/outcomes.js'
import { parse, playing } from '../helpers/convergence/play.js'
import { namesOf } from '../helpers/convergence/view.js'
import { Witness } from '../helpers/convergence/witness.js'

/** The calls of each device, and the results of all their orders. */
type Case = [calls: string[], ...results: string[]]

function check(name: string, start: string, cases: Case[]): void {
  test(name, (t) => {
    for (const [calls, ...results] of cases) t.alike(outcomesOf(start, ...calls), results.sort(), calls.join(' | '))
  })
}

const FILE = '1 create f, 1 write f 1'
/** The file has the text 3, and its copy the text 2. */
const conflictOf = (start: string): string => `${start}, 1 sync, 1 write f 2, 2 write f 3`
const BOTH_VERSIONS = ['f*=2 f=3', 'f*=3 f=2']

check('a write or a move wins against a removal', FILE, [
  [['write f 2', 'rm f'], 'f=2'],
  [['append f 2', 'rm f'], 'f=1+2'],
  [['write f 2', 'create tmp, write tmp 3, mv tmp f'], ...BOTH_VERSIONS],
  [['mv f g', 'rm f'], 'g=1'],
  [['mv f g, mv g f', 'rm f'], 'f=1'],
])

test('a move wins against the removal of a file that was moved elsewhere, and displaced there', (t) => {
  t.is(outcomeOf(`${FILE}, 1 sync, 1 mv f g, 2 mv f h, 1 create h, 2 rm h`), 'g=1 h=')
})

test('a conflict copy stays listed if its hard link gets a name back', (t) => {
  const saves = '1 create tmp, 1 write tmp 2, 1 rm f, 1 ln tmp f, 1 rm tmp, 2 mv f g, 2 create f, 2 write f 3, 2 rm g'
  const backups = '1 ln f g, 1 rm f, 1 create f, 1 write f 4, 2 mv f g, 2 rm g'
  t.is(outcomeOf(`${FILE}, 1 sync, ${saves}, ${backups}`), 'f*=2 f=4 g=2')
})

check('a file goes only with its last hard link', `${FILE}, 1 ln f g`, [
  [['rm f', 'rm g'], 'f=1', 'g=1'],
  [['rm f', 'mv f h'], 'g=1 h=1'],
  [['create tmp, mv tmp f', 'create tmp, mv tmp g'], 'f= g='],
])

const LINKED = `${FILE}, 1 mkdir d, 1 ln f d/g, 1 ln f d/h, 1 mkdir .x, 1 ln f .x/i, 1 mkdir .trash, 1 ln f .trash/j`

test('a conflict copy lies beside the hard link that was written to, unless that is in a trash', (t) => {
  const copyAfter = (steps: string) => /\S+\*=\d/.exec(outcomeOf(`${LINKED}, 1 sync, ${steps}`))?.[0]
  for (const name of ['f', 'd/g', 'd/h', '.x/i']) t.is(copyAfter(`1 write ${name} 2, 2 write d/g 3`), `${name}*=2`)
  t.is(copyAfter('1 write .trash/j 2, 2 write d/h 3'), 'd/h*=2')
  t.is(copyAfter('1 write f 2, 1 mv f .trash/f, 2 write d/h 3'), 'd/h*=2')
  for (const name of ['f', 'd/g', 'd/h']) {
    const removals = ['f', 'd/g', 'd/h'].flatMap((other) => (other === name ? [] : `1 rm ${other}`)).join(', ')
    t.is(copyAfter(`${removals}, 1 write .trash/j 2, 2 write .trash/j 3`), `${name}*=2`)
  }
})

check('a conflict copy does not lie beside a hard link that its writer had not seen', `${FILE}, 1 mkdir d`, [
  [['write f 2', 'ln f d/g, write d/g 3'], 'd/g*=3 d/g=2 f=2', 'd/g=3 f*=2 f=3'],
])

check('each of two writes is applied to the content that it was made to', `${FILE}, 1 download f 4`, [
  [['patch f 2', 'write f 3'], 'f*=2+4 f=3', 'f*=3 f=2+4'],
  [['patch f 2, patch f 5', 'patch f 3'], 'f*=3+4 f=5+4', 'f*=5+4 f=3+4'],
])

check('appended lines follow the written content, but not other appended data', FILE, [
  [['append f 2', 'append f 3'], 'f=1+2+3', 'f=1+3+2'],
  [['append f 2', 'write f 3'], 'f=3+2'],
  [['append f 2', 'empty f'], 'f=2'],
  [['append f 2', 'download f 3'], 'f*=1+2 f=1+3', 'f*=1+3 f=1+2'],
  [['write f 2, append f 4', 'write f 3'], 'f*=2+4 f=3', 'f*=3 f=2+4'],
])

test('a removal has no effect if the file has other lines than its device saw', (t) => {
  t.is(outcomeOf('1 create f, 1 sync, 2 append f 1, 2 empty f, 3 patch f 2, 3 fetch 2, 3 rm f'), 'f=2')
})

test('a write does not continue a version of the same size that has other lines', (t) => {
  const script = '1 create f, 1 sync, 1 download f 1, 3 empty f, 2 append f 2, 1 fetch 2, 1 write f 3'
  t.is(outcomeOf(script), 'f*=1 f*=2 f=3')
})

check('an edit of a file that is saved with a backup becomes a conflict copy', FILE, [
  [['write f 2', 'mv f f~, create f, write f 3'], 'f*=2 f=3 f~=1'],
  [['write f 2', 'ln f f~, create tmp, write tmp 3, mv tmp f'], 'f*=2 f=3 f~=1'],
  [['write f 2', 'mv f g'], 'g=2'],
  [['append f 2', 'mv f f.1, create f'], 'f.1=1+2 f='],
])

test('appended lines follow a log that another device has rotated twice', (t) => {
  for (const [f, f1, f2] of [
    ['f', 'f.1', 'f.2'],
    ['f.log', 'f.1.log', 'f.2.log'],
  ]) {
    const rotate = (d: number, text: number) => `${d} mv ${f} ${f1}, ${d} create ${f}, ${d} append ${f} ${text}`
    const start = `1 create ${f}, 1 append ${f} 1, 1 sync`
    const once = `1 append ${f} 2, ${rotate(1, 3)}`
    const twice = `2 append ${f} 4, ${rotate(2, 5)}, 2 mv ${f1} ${f2}, ${rotate(2, 6)}`
    t.is(outcomeOf(`${start}, ${once}, ${twice}`), `${f1}=5 ${f2}=1+2+4 ${f}=3+6`)
    t.is(outcomeOf(`${start}, ${twice}, 1 append ${f} 2`), `${f1}=5 ${f2}=1+4+2 ${f}=6`)
    t.is(outcomeOf(`${start}, ${twice}, ${once}`).match(/\d(?![.\d*=])/g)!.length, 6, 'each line is there once')
  }
})

check('every version that a resolution keeps survives', conflictOf(FILE), [
  [['rm 0', 'rm 0'], 'f=3'],
  [['mv 0 f', 'mv 0 f'], 'f=2'],
  [['rm 0', 'mv 0 f'], ...BOTH_VERSIONS],
  [['rm 0', 'write f 2'], 'f*=3 f=2'],
  // In one order, the copy comes back under its name, but is no longer listed.
  [['rm 0', 'rm f'], 'f*=2 f=3', 'f=3 f?=2'],
  [['mv 0 g', 'mv 0 f'], 'f*=3 f=2', 'f=3 g=2'],
])

check('a conflict copy stays listed for as long as it has its name', conflictOf(FILE), [
  [['ln 0 g, rm g', 'create h'], 'f*=2 f=3 h='],
])

check('logs that are created under one name become one file', '', [
  [['create f, append f 1', 'create f, append f 2'], 'f=1+2', 'f=2+1'],
])

const LOG = 'create d/f, append d/f 1'

check('a moved log leaves the lines of its namesake behind', '1 mkprivate d', [
  [[LOG, 'create d/f, append d/f 2, mv d/f f'], 'd/f=1 f=2'],
  [[LOG, 'create d/f, mv d/f f, append f 2'], 'd/f=1 f=2'],
  [[`${LOG}, mv d/f g`, 'create d/f, append d/f 2, mv d/f f'], 'f=2 g=1'],
])

test('a log that is linked or exchanged leaves the lines of its namesake in a conflict copy', (t) => {
  const start = '1 mkprivate d, 1 create g, 1 sync, 1 create d/f, 1 append d/f 1, 2 create d/f'
  t.is(outcomeOf(`${start}, 2 append d/f 2, 2 ln d/f f, 1 append d/f 3`), 'd/f*=1+3 d/f=2 f=2 g=')
  t.is(outcomeOf(`${start}, 2 ln d/f f, 2 append d/f 2`), 'd/f*=1 d/f=2 f=2 g=')
  t.is(outcomeOf(`${start}, 2 append d/f 2, 2 swap g d/f`), 'd/f*=1 d/f= g=2')
})

test('a log takes along the lines of those that its device knew, and the others stay joined', (t) => {
  const start = [1, 2, 3].map((d) => `${d} create f, ${d} append f ${d}`).join(', ') + ', 1 append f 4'
  t.is(outcomeOf(`${start}, 1 mv f g, 2 append f 5`), 'f=2+3+5 g=1+4')
  t.is(outcomeOf(`${start}, 2 mv f g, 1 append f 5`), 'f=1+3+4+5 g=2')
  t.is(outcomeOf(`${start}, 3 mv f g, 1 append f 5`), 'f=1+2+4+5 g=3')
  t.is(outcomeOf(`${start}, 3 pull 2, 3 mv f g`), 'f=1+4 g=2+3')
  t.is(outcomeOf(`${start}, 2 pull 1, 2 mv f g`), 'f=3 g=1+2+4')
})

test('a file that was written to is not joined as a log', (t) => {
  t.is(outcomeOf('1 create f, 1 write f 1, 1 empty f, 1 append f 3, 2 create f, 2 append f 2'), 'f*=3 f=2')
})

test('a log takes over the lines of files that an empty one has displaced', (t) => {
  t.is(outcomeOf('1 create f, 1 append f 1, 2 create f, 3 create f, 3 append f 3'), 'f=1+3')
})

/** Two devices create the folder `d`, and the second moves it to `e`. Each list of calls is kept together, to save time. */
function checkNamesakes(name: string, cases: [left: string, moved: string, result: string][]): void {
  test(name, (t) => {
    for (const [left, moved, result] of cases) {
      const scripts = orders(['mkdir d', left], ['mkdir d', moved, 'mv d e']).map((order) =>
        order.map((calls) => calls.replaceAll(', ', `, ${calls[0]} `)).join(', '),
      )
      t.alike([...new Set(scripts.map(outcomeOf))], [result], `${left} | ${moved}`)
    }
  })
}

checkNamesakes('a moved folder leaves the files of its namesake behind', [
  ['create d/f, write d/f 1', 'create d/g, write d/g 2', 'd/f=1 e/g=2'],
  ['create d/f, mv d a, create a/h', 'create d/g', 'a/f= a/h= e/g='],
  ['mkdir d/s, create d/s/f', 'mkdir d/s, create d/s/g', 'd/s/f= e/s/g='],
  ['mkdir d/s, create d/s/f', 'mkdir d/s, create d/s/g, mv d/s s', 'd/s/f= s/g='],
])

checkNamesakes('files that had one name in namesake folders part with them', [
  ['create d/f, write d/f 1', 'create d/f, write d/f 2', 'd/f=1 e/f=2'],
  ['create d/f, write d/f 1', 'create d/f, write d/f 1', 'd/f=1 e/f=1'],
])

/** The mode, owner and extended attributes of each folder below the root. */
function foldersAfter(script: string): string {
  return playing([{}, {}, {}], (play) => {
    play.witness = new Witness()
    for (const step of parse(script)) if (!play.step(step)) throw new Error(`${step} is impossible`)
    play.finish()
    const [d] = play.devices
    const folders = namesOf(d).filter(({ isFolder, path }) => isFolder && path)
    const described = folders.map(({ path }) => {
      const inode = find(d, path.slice(1)).inode!
      const xattrs = d.tree.xattrNames(inode).map((name) => (name.equals(ATTRIBUTE) ? '+attribute' : '+acl'))
      return `${path.slice(1)}=${(inode.mode & 0o777).toString(8)}:${inode.uid}${xattrs.sort().join('')}`
    })
    return described.sort().join(' ')
  })
}

test('namesake folders part with their own attributes', (t) => {
  for (const [left, moved, result] of [
    ['mkdir d, chown d 5', 'mkprivate d, create d/f, write d/f', 'd=755:5 e=700:0'],
    ['mkprivate d, chmod d 0o750, chown d 5', 'mkprivate d, chown d 6', 'd=750:5 e=700:6'],
    ['mkdir d, share d 5', 'mkdir d, setxattr d 1', 'd=640:0+acl e=755:0+attribute'],
    ['mkdir d, mkdir d/s, chown d/s 5', 'mkdir d, mkprivate d/s', 'd/s=755:5 d=755:0 e/s=700:0 e=755:0'],
  ]) {
    const scripts = orders(parse(left), parse(`${moved}, mv d e`))
    t.alike([...new Set(scripts.map((steps) => foldersAfter(steps.join(', '))))], [result], `${left} | ${moved}`)
  }
})

test('an old folder and its replacement part with their own attributes', (t) => {
  const start = '1 mkprivate d, 1 setxattr d 1, 1 create d/f, 1 sync'
  const [write, replace] = ['1 write d/f', '2 rm d/f, 2 rm d, 2 mkdir d, 2 chown d 5, 2 share d 6']
  for (const steps of [`${write}, ${replace}`, `${replace}, ${write}`])
    t.is(foldersAfter(`${start}, ${steps}, 2 mv d e`), 'd=700:0+attribute e=640:5+acl', steps)
})

test('a device that knew of the union has changed both folders, and may rely on its mode', (t) => {
  const start = '1 mkdir d, 2 mkprivate d, 1 pull 2'
  t.is(foldersAfter(`${start}, 1 chown d 5, 2 mv d e`), 'd=755:5 e=700:5')
  t.is(foldersAfter(`${start}, 1 create d/f, 1 write d/f, 2 mv d e`), 'd=700:0 e=700:0')
})

test("root's private folder keeps out the owner of its namesake, unless root gives it to that user", (t) => {
  const theirs = '1 mkprivate d, 1 chown d 5, 2 mkprivate d, 2 create d/f, 2 write d/f'
  t.is(foldersAfter(theirs), 'd=700:0')
  t.is(foldersAfter(`${theirs}, 2 chown d 5`), 'd=700:5')
  t.is(foldersAfter(`${theirs}, 2 chown d 6`), 'd=700:0')
})

test('two copies of a folder with an ACL keep it', (t) => {
  t.is(foldersAfter('1 mkprivate d, 1 share d 5, 2 mkprivate d, 2 share d 5'), 'd=640:0+acl')
})

test('the namesakes that stay united keep each other private', (t) => {
  const start = '1 mkdir d, 2 mkdir d, 3 mkprivate d, 3 create d/f, 3 write d/f, 3 chown d 6'
  t.is(foldersAfter(`${start}, 1 mv d e`), 'd=700:6 e=755:0')
})

test('a joined log parts with its namesake folder', (t) => {
  const start = '1 mkdir d, 2 mkdir d, 1 create d/f, 1 append d/f 1, 2 create d/f, 2 append d/f 2, 1 append d/f 3'
  t.is(outcomeOf(`${start}, 2 mv d e, 1 append d/f 4, 2 append e/f 5`), 'd/f=1+3+4 e/f=2+5')
  t.is(outcomeOf(`${start}, 1 mv d e, 1 append e/f 4, 2 append d/f 5`), 'd/f=2+5 e/f=1+3+4')
  t.is(outcomeOf(`${start}, 2 mv d e, 2 rm e/f`), 'd/f=1+3')
})

test('a folder or an equal file stays removed when its namesake is moved', (t) => {
  const start = '1 mkdir d, 2 mkdir d, 1 create d/f, 2 create d/f, 1 rm d/f'
  t.is(outcomeOf(`${start}, 2 mv d e`), 'e/f=')
  t.is(outcomeOf(`${start}, 1 rm d, 2 mv d e, 1 create d`), 'd= e/f=')
})

check('a folder that replaces another is moved without the new files of that', '1 mkdir d, 1 create d/o', [
  [['write d/o 1', 'rm d/o, rm d, mkdir d, create d/g, mv d e'], 'd/o=1 e/g='],
  // The new folder gets a conflict name if the write has restored the old one before.
  [['write d/o 1, mv d a', 'rm d/o, rm d, mkdir d, create d/g'], 'a/o=1 d/g=', 'a/o=1 d*/g='],
])

check('files follow a folder that both devices knew', '1 mkdir d, 2 mkdir d', [
  [['create d/f, mkdir d/s, create d/s/f', 'mkdir d/s, mv d e'], 'e/f= e/s/f='],
])

test('files follow a united folder if the moving device knew of the union', (t) => {
  for (const start of ['1 mkdir d, 2 mkdir d', '2 mkdir d, 1 mkdir d']) {
    t.is(outcomeOf(`${start}, 2 pull 1, 1 create d/f, 2 mv d e, 1 create d/g`), 'e/f= e/g=')
    t.is(outcomeOf(`3 mkdir d, 3 create d/h, ${start}, 2 pull 1, 1 create d/f, 2 mv d e`), 'd/h= e/f=')
  }
})

test('the namesake of an exchanged folder is listed as a conflict', (t) => {
  t.is(outcomeOf('1 mkdir e, 1 sync, 1 mkdir d, 1 create d/f, 2 mkdir d, 2 create d/g, 2 swap d e'), 'd*/f= e/g=')
})

check('a finished journal leaves no copy', `${FILE}, 1 create f-wal, 1 write f-wal 4`, [
  [['write f-wal 2, rm f-wal', 'write f-wal 3'], 'f-wal*=3 f=1', 'f-wal=3 f=1'],
  // The rule is for journals only. Another file keeps a copy that was made before its removal.
  [['write f 2, rm f', 'write f 3'], 'f*=2 f-wal=4 f=3', 'f*=3 f-wal=4', 'f-wal=4 f=3'],
])

// In the cases from here on, it is the check for exposure that matters.
const SHARED = '1 create f, 1 share f 5, 1 write f 1'

check('a conflict copy has the ACL of its file', SHARED, [[['write f 2', 'write f 3'], ...BOTH_VERSIONS]])
check('a version that a resolution keeps has the ACL of its file', conflictOf(SHARED), [
  [['rm 0', 'write f 2'], 'f*=3 f=2'],
])

test('a private log is joined only with one of the same owner', (t) => {
  t.is(
    outcomeOf('1 create f, 1 chmod f 0o600, 1 chown f 5, 1 append f 1, 2 create f, 2 chown f 6, 2 append f 2'),
    'f*=1 f=2',
  )
})

check('a private folder that comes back stays apart from that of another owner', '1 mkprivate d, 1 chown d 6', [
  [['rm d, mkdir d, chown d 5', 'create d/f, write d/f 1'], 'd*/f=1', 'd/f=1'],
])

test('a file that comes back without its private folder becomes private', (t) => {
  const start = `1 mkprivate d, 1 sync, 1 create d/f, 1 write d/f 1, 1 open d/f, 2 create d/f, 2 write d/f 2, 1 sync,
    2 write d/f 1, 2 rm d/f, 2 rm d`
  t.is(outcomeOf(`${start}, 1 sync, 1 append @ 3`), 'f*=1+3', 'sent again')
  t.is(outcomeOf(`${start}, 1 fetch 2, 1 fetch 2, 1 fetch 2, 1 append @ 3`), 'recovered=1+3', 'restored by the merge')
})
