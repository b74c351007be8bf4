/** A program that writes through the library without a pause must not pile up unflushed files. */
import test from 'brittle'
import { openDrive } from '../helpers/changing.js'
import { setKnobs } from '../helpers/knobs.js'

test('the number of unflushed files is bounded, even if no timer runs', async (t) => {
  setKnobs(t, { 'files.MAX_FRESH_FILES': 64 })
  const { drive } = await openDrive(t)
  let most = 0
  for (let round = 0; round < 40; round++) {
    await Promise.all(Array.from({ length: 10 }, (_, n) => drive.fs.writeFile(`/${round}.${n}`, `${round}`)))
    most = Math.max(most, [...drive.files.dirtyFiles()].length)
  }
  t.ok(most < 100, `${most} files at most`)
  t.is(await drive.fs.readFile('/39.9', 'utf8'), '39')
})
