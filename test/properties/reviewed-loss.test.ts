/** The review after a merge loses no text, attribute or hard link. Longer runs: `npm run soak -- reviews`. */
import test, { type Assert } from 'brittle'
import { CHANGES, SAVES, START } from '../helpers/convergence/everyday.js'
import { describe } from '../helpers/convergence/outcomes.js'
import { failureOf, parse, playing, type Script } from '../helpers/convergence/play.js'
import { ATTACHMENTS, checkReviews, pairScripts, REUSES, storageScript } from '../helpers/convergence/reviews.js'
import { IS_LONG } from '../helpers/long.js'

function checkAll(t: Assert, scripts: Script[]): void {
  for (const script of scripts)
    t.is(
      failureOf(() => checkReviews(script)),
      undefined,
      script.join(', '),
    )
}

test('a document that was filed survives the reuse of its name', (t) => {
  for (const reuse of Object.values(REUSES)) checkAll(t, pairScripts(ATTACHMENTS.nothing, reuse, CHANGES.file))
})

test('a file that the review brings back or copies keeps its attribute and its hard links', (t) => {
  for (const [one, other] of [
    ['mv d e/d', CHANGES['remove the folder']],
    [SAVES['in place'], CHANGES['replace later']],
    [SAVES['in place'], CHANGES['trash the folder']],
  ])
    checkAll(t, pairScripts(ATTACHMENTS['a hard link'], one, other))
})

test('a file with hard links is neither lost nor hidden when its other names go', (t) => {
  const linked = '1 ln d/f d/link, 1 sync'
  const scripts = [
    `${linked}, 2 mv d/f e/f, 2 deposit, 1 mv d/f e/f, 1 create d/f, 2 rm d/link, 1 collect, 1 review`,
    `${linked}, 1 mv d/f e/f, 1 write e/f 2, 1 rm e/f, 2 mkdir .trash, 2 mv d .trash/d`,
    `${linked}, 2 write d/f 2, 1 rm d/link, 2 mv d/f e/f, 2 create d/f, 2 mv d/f e/f`,
    '1 ln d/f d/link, 1 sync, 3 write d/f 10, 3 mv d/f .Trash-0/files/f, 3 create d/tmp, 3 mv d/tmp d/f, 1 mv d .Trash-0/files/d, 1 rm .Trash-0/files/d/link, 3 mv d/f .Trash-0/files/f',
    '1 create d/o, 1 write d/o 2, 1 rm d/f, 1 ln d/o d/f, 2 mv d e/d, 2 mkdir d, 2 create d/f',
    '1 create d/o, 1 write d/o 2, 1 rm d/f, 1 ln d/o d/f, 1 rm d/f, 2 mv d e/d, 2 mkdir d, 2 create d/f',
    '1 ln d/f d/link, 1 mkdir .x, 1 mv d/f .x/f, 1 mv d .Trash-0/files/d, 1 mkdir d, 1 create d/f, 3 write d/f 2',
  ]
  checkAll(t, scripts.map(parse))
})

test('an edit is copied to its path although its folder has come back from the trash beside a namesake', (t) => {
  const filing = '1 mv d/f e/f, 1 rm d, 1 mkdir d, 1 create d/f, 3 write d/f 2, 3 deposit'
  checkAll(t, [parse(`${filing}, 2 mv d .Trash-0/files/d, 2 collect, 2 review`)])
})

test('devices that meet only through a storage device lose nothing', (t) => {
  checkAll(
    t,
    Array.from({ length: IS_LONG ? 500 : 20 }, (_, i) => storageScript(i + 1, 4)),
  )
})

test('a file that a namesake has displaced stays in its private folder when that is moved', (t) => {
  const replacing = '2 rm d/f, 2 rm d, 2 mkdir d, 2 create d/f, 2 write d/f 3'
  checkAll(t, [parse(`${ATTACHMENTS['a private folder']}, 1 sync, 1 write d/f 2, ${replacing}, 3 mv d x`)])
})

test('a review does not repeat a copy that has arrived since the merge', (t) => {
  const apart = '1 mv d x, 1 mkdir d, 1 create d/f, 1 write d/f 2, 2 write d/f 3'
  const meetings = '3 pull 1, 3 pull 2, 3 review, 2 pull 1, 2 pull 3, 2 review, 1 rest'
  playing([{ reviews: true }, { reviews: true }, { reviews: true }], (play) => {
    for (const step of parse(`${START}, ${apart}, ${meetings}`)) play.step(step)
    t.is(describe(play.devices[0]).match(/d\/f\*=3/g)?.length, 1)
  })
})
