/**
 * After a merge, whatever a device has saved is at its path, has plainly moved, or is listed as a conflict. `restingAfter`
 * checks that, and also checks for loss and exposure, and that the reviews come to rest.
 */
import test from 'brittle'
import { find } from '../helpers/convergence/calls.js'
import { CAN, CHANGES, everydayScript, on, restingAfter, SAVES, START } from '../helpers/convergence/everyday.js'
import { failureOf, parse, playing, type Script } from '../helpers/convergence/play.js'
import { linesOf, namesOf } from '../helpers/convergence/view.js'
import { IS_LONG } from '../helpers/long.js'

const THREE = [undefined, undefined, undefined]

/** The first device saves the text 2, and the second makes a change, in either order. */
function bothOrders(save: string, change: string): Script[] {
  const [saving, changing] = [on(1, save), on(2, change)]
  return [saving.concat(changing), changing.concat(saving)]
}

function resultsOf(save: string, change: string): string[] {
  return [...new Set(bothOrders(SAVES[save], CHANGES[change]).map((steps) => restingAfter(steps)))].sort()
}

for (const [name, change] of Object.entries(CHANGES)) {
  test(`each way of saving meets: ${name}`, (t) => {
    for (const [how, save] of Object.entries(SAVES)) {
      for (const steps of bothOrders(save, change)) {
        const atOnce = restingAfter(steps)
        const versions = atOnce.split(' ').filter((file) => /^[dep]\/[fg]=[^9]/.test(file))
        t.ok(
          versions.length < 2 || /[*!]/.test(atOnce) || name.includes('replace') || how.includes('namesake'),
          `${how}: no silent fork in ${atOnce}`,
        )
        if (IS_LONG) t.is(restingAfter([...steps, '1 pull 2', '1 review']), atOnce, 'one device does the same alone')
      }
    }
  })
}

const BY_RENAME = ['by rename', 'twice by rename', 'with a passing backup', 'by exchange', 'by removing']

test('a save follows a document that was moved or renamed', (t) => {
  for (const save of BY_RENAME) {
    t.alike(resultsOf(save, 'file'), ['e/f=2'], save)
    t.alike(resultsOf(save, 'rename'), ['d/g=2'], save)
  }
  t.alike(resultsOf('with a backup', 'file'), ['e/f=2 e/f~=1'])
  t.alike(resultsOf('with a backup', 'file and remove'), ['d/f=2 d/f~=1'])
})

test('a save gets the attributes that its document was given in the new place', (t) => {
  for (const save of ['by rename', 'with a backup'])
    for (const steps of bothOrders(SAVES[save], 'mv d/f e/f, chmod e/f 0o750, chown e/f 4, setxattr e/f 3'))
      playing([{ reviews: true }, { reviews: true }], (play) => {
        for (const step of [...parse(START), ...steps, '1 rest']) play.step(step)
        const [d] = play.devices
        const file = find(d, 'e/f').inode!
        t.alike([linesOf(d, file), file.mode & 0o777, file.uid, d.tree.xattrNames(file).length], [[2], 0o750, 4, 1])
      })
})

test('only a recorded save replaces a moved file', (t) => {
  t.alike(resultsOf('a later namesake', 'file'), ['d/f=2 e/f=1'])
  t.alike(resultsOf('by a stranger', 'file'), ['d/f=2 e/f=1 !kept-both:d/f'])
  for (const steps of bothOrders('mv .Trash-0/c d/f', CHANGES.file)) t.is(restingAfter(steps), 'd/f=9 e/f=1')
  const saveThenDownload = `${SAVES['by rename'].replace('T', '7')}, ${SAVES['by a stranger']}`
  for (const steps of bothOrders(saveThenDownload, CHANGES.file))
    t.is(restingAfter(steps), 'd/f=2 e/f=1 !kept-both:d/f')
})

test('saves of two documents through one temporary name stay apart', (t) => {
  const saves = `${SAVES['by rename']}, create d/tmp, write d/tmp 7, mv d/tmp d/n`
  for (const steps of bothOrders(saves, CHANGES.file)) t.is(restingAfter(steps), 'd/n=7 e/f=2')
})

test('a document that both devices have filed ends as one file, where the later move has put it', (t) => {
  t.alike(resultsOf('by rename, and filing', 'file'), ['e/f=2', 's/f=2'])
})

test('a save follows its document in a renumbering, and is no version of the one that has taken its name', (t) => {
  for (const save of ['in place', ...BY_RENAME])
    t.alike(resultsOf(save, 'renumber'), ['d/f=9 d/g=2 !path-taken:d/g'], save)
  t.alike(resultsOf('by a stranger', 'renumber'), ['d/f=9 d/g*=2 d/g=1'])
})

test('a save becomes a conflict copy of a document that was changed in its new place', (t) => {
  for (const save of BY_RENAME) t.alike(resultsOf(save, 'file and save'), ['e/f*=2 e/f=3'], save)
  t.alike(resultsOf('by rename', 'file and save with a backup'), ['e/f*=2 e/f=3 e/f~=1'])
  t.alike(resultsOf('by rename', 'file and edit'), ['e/f*=2 e/f=3'])
})

test('a change follows its file into a dot folder with a notice, but not into the trash of a program', (t) => {
  for (const save of ['in place', ...BY_RENAME]) {
    t.alike(resultsOf(save, 'hide'), ['.x/f=2 !hidden:.x/f'], save)
    t.alike(resultsOf(save, 'hide the folder'), ['.d/f=2 !hidden:.d'], save)
    t.alike(resultsOf(save, 'trash in a program'), ['d/f=2'], save)
    t.alike(resultsOf(save, 'trash the folder in a program'), ['d/f=2'], save)
  }
  for (const steps of bothOrders(SAVES['in place'], 'mv d .TRASH-old')) t.is(restingAfter(steps), 'd/f=2')
  t.alike(resultsOf('a new file', 'hide'), ['.x/f=1 d/n=2'], 'no notice without a change')
})

/** Device 2 reviews `first` and `change`. Device 1 hears nothing of that, and goes on with `then`, before or after the review. */
function overruling(first: string, change: string, then: string): string[] {
  const [review, next] = [['2 pull 1', '2 review'], on(1, then.replaceAll(/\bT\b/g, '5'))]
  const meanwhile = [
    [...review, ...next],
    ['2 pull 1', ...next, '2 review'],
  ]
  const scripts = bothOrders(first, change).flatMap((start) => meanwhile.map((rest) => [...start, ...rest]))
  return [...new Set(scripts.map((steps) => restingAfter(steps)))].sort()
}

test('a refill gives way to the device that has moved the folder', (t) => {
  const after = (then: string) => overruling('mv d e/d', CHANGES['remove the folder'], then)
  t.alike(after('rm e/d/f, rm e/d'), [''])
  t.alike(after('rm e/d/f'), [''])
  t.alike(after(`mv e/d ${CAN}/d`), [''])
  t.alike(after('mv e/d/f e/g'), ['e/g=1'])
  t.alike(after('write e/d/f T'), ['e/d/f=5'])
  t.alike(after('create e/d/tmp, write e/d/tmp T, mv e/d/tmp e/d/f'), ['e/d/f=5'])
})

test('two devices that refill a folder in turns leave a file with all its hard links', (t) => {
  const start = parse(
    '1 ln d/f d/g, 1 forget, 1 sync, 1 rest, 1 rm d/f, 1 rm d/g, 1 rm d, 2 mv d e/d, 1 pull 2, 2 pull 1',
  )
  t.is(restingAfter([...start, '1 stepreview', '2 stepreview', '2 review', '1 review']), 'e/d/f=1 e/d/g=1')
})

test('a return from the trash gives way to the device that has written', (t) => {
  const after = (then: string, change = 'trash') => overruling(SAVES['in place'], CHANGES[change], then)
  t.alike(after('rm d/f'), [''])
  t.alike(after(`mv d/f ${CAN}/g`), [''])
  t.alike(after('mv d/f e/g'), ['e/g=2'])
  t.alike(after('rm d/f, rm d', 'trash the folder'), [''])
  t.alike(after(SAVES['by rename']), ['d/f=5'])
})

test('a return from the trash does not give way to a second trashing that has not seen the work', (t) => {
  const steps = `1 create d/n, 1 write d/n 2, 2 mv d ${CAN}/d, 3 mv d ${CAN}/d, 1 pull 2, 1 review, 1 pull 3, 1 stepreview`
  t.is(restingAfter(parse(steps), THREE), 'd/f=1 d/n=2')
})

test('a trashed folder that another device has moved into its own subfolder comes back to its former place', (t) => {
  const start = parse('1 mkdir p/a, 1 mkdir p/b, 1 mv d/f p/a/f, 1 sync, 1 rest')
  const moves = parse(`1 mv p/a p/b/a, 1 mv p/b ${CAN}/b, 2 mv p/b p/a/b`)
  t.is(restingAfter([...start, ...moves]), 'p/b/a/f=1')
})

test('a save that has followed the first step of another one comes back from the backup name', (t) => {
  for (const save of ['by rename', 'by removing', 'by exchange'])
    for (const steps of bothOrders('mv d/f d/f~', SAVES[save])) {
      const rest = parse('2 pull 1, 2 review, 1 create d/f, 1 write d/f 7, 1 rm d/f~')
      t.is(restingAfter([...steps, ...rest]), 'd/f*=3 d/f=7', save)
    }
})

test('a file gets its name back when the namesake that has displaced it is removed', (t) => {
  for (const steps of bothOrders('create d/n, write d/n T', 'create d/n, write d/n T, rm d/n'))
    t.is(restingAfter(steps), 'd/f=1 d/n=2')
})

test('a namesake gets its name back although the other file was saved first', (t) => {
  for (const text of [5, 6]) {
    const steps = `1 create d/n, 1 write d/n 5, 2 create d/n, 2 write d/n ${text}, 2 create d/tmp, 2 write d/tmp 7, 2 mv d/tmp d/n`
    t.is(restingAfter(parse(`${steps}, 2 mv d/n e/n`)), 'd/f=1 d/n=5 e/n=7')
    t.is(restingAfter(parse(`${steps}, 2 rm d/n`)), 'd/f=1 d/n=5')
  }
})

test('a file that got its name by a link, as objects of git do, outlives an equal one', (t) => {
  const add = (d: number): Script => on(d, 'mkdir r, create r/tmp, write r/tmp 5, ln r/tmp r/o, rm r/tmp')
  const after = (then: string): string => restingAfter([...add(1), ...add(2), ...parse(then)])
  t.is(after('2 rm r/o'), 'd/f=1 r/o=5')
  t.is(after('2 mv r/o e/o'), 'd/f=1 e/o=5 r/o=5')
  t.is(after('2 ln r/o e/o, 2 rm r/o'), 'd/f=1 e/o=5 r/o=5')
  t.is(after('2 mv r s'), 'd/f=1 r/o=5 s/o=5')
})

test('a moved file leaves the namesakes that it had displaced or absorbed, also if a third has the name', (t) => {
  const after = (text: number): string => {
    const writes = [2, text, 4].flatMap((one, i) => parse(`${i + 1} create d/n, ${i + 1} write d/n ${one}`))
    return restingAfter([...writes, '2 mv d/n e/n'], THREE)
  }
  for (const text of [2, 3]) t.is(after(text), `d/f=1 d/n*=2 d/n=4 e/n=${text}`)
})

test('a save that has followed its document never conflicts with the next save of its device', (t) => {
  const after = (then: string) => overruling(SAVES['by rename'], CHANGES.file, then)
  for (const save of ['in place', ...BY_RENAME]) t.alike(after(SAVES[save]), ['e/f=5'], save)
  t.alike(after('mv d/f d/g'), ['d/g=2'])
  t.alike(after('rm d/f'), ['e/f=2'], 'the move of the document wins against its removal')
})

test('a copy at the former path gives way to the device that has written', (t) => {
  const after = (then: string) => overruling(SAVES['in place'], CHANGES['replace later'], then)
  t.alike(after('write d/f T'), ['d/f*=5 d/f=3 e/f=5'])
  t.alike(after('mv d/f d/g'), ['d/f=3 d/g=2'])
})

test('two saves of a document are in conflict although one device has then moved its own', (t) => {
  for (const save of BY_RENAME)
    for (const result of resultsOf(save, 'save and file'))
      t.ok(/^[de]\/f\*=2 e\/f=3$/.test(result), `${save}: ${result}`)
})

test('a save follows nothing into the trash, or among files that belong together', (t) => {
  for (const save of BY_RENAME) t.alike(resultsOf(save, 'trash'), ['d/f=2'], save)
  for (const folder of ['.hg', 'x.git']) {
    const change = `mkdir ${folder}, create ${folder}/requires, mv d/f ${folder}/f`
    for (const steps of bothOrders(SAVES['by rename'], change))
      t.is(restingAfter(steps), [`${folder}/f=1`, `${folder}/requires=`, 'd/f=2'].sort().join(' '))
  }
})

test('a save that follows its document out of a private folder stays private', (t) => {
  const steps = ['1 mv d/f p/f', '1 sync', ...on(1, 'create p/tmp, write p/tmp T, mv p/tmp p/f'), '2 mv p/f e/f']
  t.is(restingAfter(steps), 'e/f=2')
})

test('an edit also appears at its path if another file has taken that', (t) => {
  t.alike(resultsOf('in place', 'replace later'), ['d/f*=2 d/f=3 e/f=2'])
  t.alike(resultsOf('in place', 'replace the folder'), ['d/f*=2 d/f=3 e/d/f=2'])
  t.alike(resultsOf('in place', 'file and replace the folder'), ['d/f*=2 d/f=3 e/f=2'])
  t.alike(resultsOf('appending', 'replace later'), ['d/f=3 e/f=1+2'], 'appended lines follow their file')
  t.alike(resultsOf('in place', 'file'), ['e/f=2'])
})

test('a copy at the former path stays deleted', (t) => {
  const steps = ['1 mv d/f f', '1 sync', '1 write f 2', ...on(2, 'mv f g, forget, create f'), '1 rest', '1 rm 0']
  t.is(restingAfter(steps), 'f= g=2')
})

test('a write brings an item back from the trash, whole if the trash still has it', (t) => {
  t.alike(resultsOf('a new file', 'trash the folder'), ['d/f=1 d/n=2'])
  t.alike(resultsOf('a new file', 'trash the folder and empty'), ['d/n=2'])
  for (const change of ['trash', 'trash and empty', 'trash and remove the folder', 'trash one by one'])
    t.alike(resultsOf('in place', change), ['d/f=2'], change)
  t.alike(resultsOf('in place', 'edit and trash'), ['d/f*=2 d/f=3', 'd/f*=3 d/f=2'])
  t.alike(resultsOf('in place', 'trash and replace'), ['d/f*=2 d/f=3'], 'it replaces nothing')
  for (const steps of bothOrders('mv d/f e/f', CHANGES.trash)) t.is(restingAfter(steps), 'e/f=1', 'a move wins too')
})

test('an edit comes back from the trash although an equal file was trashed under its name', (t) => {
  for (const steps of bothOrders(`write d/f T, create e/f, write e/f T, mv e/f ${CAN}/f`, CHANGES.trash))
    t.is(restingAfter(steps), 'd/f=2')
})

test('an item that was moved and then removed comes back where its writer had it', (t) => {
  t.alike(resultsOf('in place', 'move the folder and remove it'), ['d/f=2'])
  t.alike(resultsOf('in place', 'file and remove'), ['d/f=2'])
})

test('a folder that was moved and removed at once has what the moving device had in it', (t) => {
  const start = parse('1 mkdir d/s, 1 create d/s/n, 1 write d/s/n 5, 1 sync, 1 rest')
  const removal = 'rm d/s/n, rm d/s, rm d/f, rm d'
  const expect = (move: string, change: string, files: string, then: Script = []) => {
    for (const steps of bothOrders(move, change)) t.is(restingAfter([...start, ...steps, ...then]), files, change)
  }
  expect('mv d e/d', removal, 'e/d/f=1 e/d/s/n=5')
  expect('mv d e/d', `create d/lock, rm d/lock, ${SAVES['by rename']}, ${removal}`, 'e/d/f=1 e/d/s/n=5')
  expect('mv d/s e/s', removal, 'e/s/n=5')
  expect('mv d e/d', 'rm d/s/n, rm d/s', 'e/d/f=1')
  expect('rm d/f, mv d e/d, rm e/d/s/n', removal, '')
  expect(`mv d ${CAN}/d`, removal, '')
  expect('mv d e/d', removal, '', parse('1 rest, 1 rm e/d/f, 1 rm e/d/s/n, 1 rm e/d/s'))
})

test('a conflict copy is made as private as the folder in which it was written', (t) => {
  for (const call of ['append', 'write'])
    for (const steps of bothOrders(`${call} d/f T`, `mv d/f p/f, ${call} p/f T, create d/f`)) {
      const exposed = playing([{ reviews: true }, { reviews: true }], (play) => {
        for (const step of [...parse(START), ...steps, '1 rest']) play.step(step)
        const names = namesOf(play.devices[0]).filter(({ lines }) => lines.includes(3))
        t.ok(names.length > 0)
        return names.filter(({ admits, reachedBy }) => admits & reachedBy)
      })
      t.alike(exposed, [], steps.join(', '))
    }
})

test('a journal comes back from the trash only beside its own database', (t) => {
  const start = '1 create d/f-wal, 1 write d/f-wal 5, 1 sync, 1 rest'
  const trash = `2 mv d/f ${CAN}/f, 2 mv d/f-wal ${CAN}/f-wal`
  t.is(restingAfter(parse(`${start}, ${trash}, 1 write d/f-wal 2`)), 'd/f-wal=2 d/f=1')
  t.is(restingAfter(parse(`${start}, ${trash}, 1 write d/f 2`)), 'd/f-wal=5 d/f=2')
  t.is(restingAfter(parse(`${start}, ${trash}, 2 forget, 2 create d/f, 1 write d/f 2`)), 'd/f*=2 d/f= d/f?-wal=5')
})

test('a journal that was moved aside and removed does not return to its database', (t) => {
  const start = '1 create d/f-wal, 1 write d/f-wal 5, 1 sync, 1 rest'
  t.is(restingAfter(parse(`${start}, 2 mv d/f-wal d/g-wal, 2 rm d/g-wal, 1 write d/f-wal 2`)), 'd/f=1 d/g-wal=2')
})

test('an item stays in the trash unless it has contents or names that the deletion had not seen', (t) => {
  const trash = `mv d ${CAN}/d`
  for (const other of ['chmod d/f 0o600', 'rm d/f', 'create d/lock, rm d/lock', `write d/f T, mv d ${CAN}/e`])
    for (const steps of bothOrders(other, trash)) t.is(restingAfter(steps), '', other)
  t.is(restingAfter(parse(`1 write d/f 2, 2 ${trash}, 1 rest, 2 ${trash}`)), '', 'trashed again')
})

test('an item that was written to inside the trash stays as private as that', (t) => {
  t.is(restingAfter(parse(`1 create d/n, 2 mv d ${CAN}/d, 2 write ${CAN}/d/f 3`)), 'd/f=3 d/n=')
})

test('a third device that arrives late loses nothing', (t) => {
  for (const change of ['rename', 'file', 'replace later', 'trash', 'trash the folder'])
    for (const late of ['in place', 'by rename', 'with a backup'])
      for (const save of ['in place', 'by rename']) {
        const meeting = ['1 pull 2', '2 pull 1', '1 review', '2 review']
        const early = [...on(3, SAVES[late]), ...bothOrders(SAVES[save], CHANGES[change])[0], ...meeting]
        const result = restingAfter(early, THREE)
        t.ok(result.includes('=2') && result.includes('=4'), `${change}, ${save}, ${late}: ${result}`)
      }
})

test('the rules do not work against each other if three devices act on one document', (t) => {
  const resultOf = (...actions: string[]) =>
    restingAfter(
      actions.flatMap((action, i) => on(i + 1, action)),
      THREE,
    )
  t.is(resultOf(SAVES['in place'], SAVES['with a passing backup'], CHANGES.file), 'e/f*=3 e/f=2')
  t.is(resultOf(CHANGES.rename, SAVES['by removing'], SAVES.appending), 'd/g*=3 d/g=1+4')
  t.is(resultOf(SAVES['by removing'], CHANGES['file and remove'], SAVES.appending), 'e/f*=2 e/f=1+4')
  t.is(resultOf(`${CHANGES['file twice']}, ${SAVES['by rename']}`, CHANGES.trash), 'd/f=2 e/f=1')
})

test('random actions on three devices keep the rule', (t) => {
  for (let seed = 1; seed <= (IS_LONG ? 1000 : 60); seed++)
    t.is(
      failureOf(() => restingAfter(everydayScript(seed, 5), THREE)),
      undefined,
      `seed ${seed}`,
    )
})
