/** The web page in a real browser, with two devices, one of which is killed during the test. */
import test from 'brittle'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openPage } from '../helpers/browser.js'
import { button, complaints, go, pick, rowOf, twoWithPage } from '../helpers/page.js'
import { until } from '../helpers/until.js'

const LONG = { timeout: 240_000 }

test('files, versions, places, conflicts, links and safety, with two devices of which one dies', LONG, async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  t.alike(await complaints(page), [], 'an empty drive')

  // Files: uploads, and changes from other devices.
  const source = join(anna.scratch, 'from')
  mkdirSync(join(source, 'trip/day 1'), { recursive: true })
  writeFileSync(join(source, 'letter.txt'), 'Dear Ada\n')
  writeFileSync(join(source, 'trip/day 1/a"b\'c&d #?%.txt'), 'odd')
  await page.getByLabel('Files to upload').setInputFiles(join(source, 'letter.txt'))
  await rowOf(page, 'letter.txt').waitFor()
  await page.getByLabel('Folder to upload').setInputFiles(join(source, 'trip'))
  await rowOf(page, 'trip').waitFor()
  await until('bert has them', () => readFileSync(bert.path('trip/day 1/a"b\'c&d #?%.txt'), 'utf8') === 'odd')
  writeFileSync(bert.path('from bert.md'), '# Hello\n')
  await rowOf(page, 'from bert.md').waitFor()
  t.pass('what another device writes appears by itself')
  await page.getByLabel('Search by name').fill('ODD day')
  await page.getByText('No files or folders match your search.').waitFor()
  await page.getByLabel('Search by name').fill('dáy')
  await rowOf(page, 'day 1').waitFor()
  await page.getByLabel('Search by name').fill('')

  await pick(page, 'letter.txt')
  t.alike(await complaints(page), [], 'a list with something selected')
  await button(page, 'Rename').click()
  await page.getByLabel('New name').fill('to ada.txt')
  await page.getByRole('dialog').getByRole('button', { name: 'Rename' }).click()
  await rowOf(page, 'to ada.txt').waitFor()
  await pick(page, 'to ada.txt')
  await button(page, 'Delete').click()
  await rowOf(page, 'to ada.txt').waitFor({ state: 'detached' })
  t.absent(readdirSync(anna.dir).includes('to ada.txt'))
  await button(page, 'Undo').last().click()
  await rowOf(page, 'to ada.txt').waitFor()

  // History.
  writeFileSync(bert.path('to ada.txt'), 'Dear Ada, and Bob\n')
  await until('anna has it', () => readFileSync(anna.path('to ada.txt'), 'utf8').includes('Bob'))
  await pick(page, 'to ada.txt')
  await button(page, 'Details').click()
  await button(page, 'Compare').first().click()
  await page.getByRole('dialog').locator('ins', { hasText: 'Dear Ada, and Bob' }).waitFor()
  t.alike(await complaints(page), [], 'two versions')
  await button(page, 'Restore this version').click()
  await until('it is as it was', () => readFileSync(anna.path('to ada.txt'), 'utf8') === 'Dear Ada\n')
  writeFileSync(anna.path('gone.txt'), 'still there')
  await rowOf(page, 'gone.txt').waitFor()
  await anna.ok('rm', '/gone.txt')
  await button(page, 'Close details').click()
  await button(page, 'Clear selection').click()
  await page.getByRole('button', { name: /^Show \d+ deleted/ }).click()
  t.ok((await rowOf(page, 'gone.txt').getAttribute('class'))!.includes('deleted'))
  await rowOf(page, 'gone.txt').getByText('gone.txt').click()
  await button(page, 'Restore deleted file').click()
  await until('it is back', () => readFileSync(anna.path('gone.txt'), 'utf8') === 'still there')

  // Pinning and evicting content.
  writeFileSync(anna.path('film.bin'), Buffer.alloc(3_000_000, 'film'))
  await anna.ok('sync')
  await go(page, 'Status')
  await page.getByLabel(/Cache size/).fill('5')
  await page
    .locator('form', { has: page.getByLabel(/Cache size/) })
    .getByRole('button', { name: 'Save' })
    .click()
  await page.getByText('This device now keeps at most').waitFor()
  await page.getByText('Traffic').waitFor({ timeout: 30_000 })
  await until('both show one figure', async () =>
    /stores (.+?) and has.*Storage\1 used/.test((await page.locator('main').textContent())!),
  )
  t.pass('the storage plot agrees with the text above it')
  t.alike(await complaints(page), [], 'safety')
  await go(page, 'Files')
  await pick(page, 'film.bin')
  await button(page, 'Details').click()
  await until('its content is on the other device alone', async () => {
    await button(page, 'Free up space')
      .click({ timeout: 2000 })
      .catch(() => {})
    return page.getByText('Not on this device. It is downloaded when you open it.').isVisible()
  })
  await rowOf(page, 'film.bin').getByText('not on this device').waitFor()
  await button(page, 'Pin to this device').click()
  await page.getByText('On this device. Pinned.').waitFor()
  await page.getByRole('list', { name: 'Devices that have this file' }).getByText('bert').waitFor()
  t.alike(await complaints(page), [], 'the details')
  t.pass('kept and freed by one click each')

  // Conflicts.
  await bert.unmount()
  writeFileSync(join(bert.scratch, 'plan'), 'berts plan\n')
  await bert
    .ok('put', '--force', join(bert.scratch, 'plan'), '/to ada.txt')
    .catch(() => bert.ok('put', join(bert.scratch, 'plan'), '/to ada.txt'))
  writeFileSync(anna.path('to ada.txt'), 'annas plan\n')
  await anna.ok('sync')
  await bert.mount()
  await page.getByRole('link', { name: /^Conflicts\s*1$/ }).waitFor({ timeout: 60_000 })
  await go(page, 'Status')
  await page.getByRole('link', { name: 'Review the conflicts' }).click()
  await button(page, 'Compare').click()
  await page.getByText('berts plan').waitFor()
  t.alike(await complaints(page), [], 'a conflict')
  t.is(await page.locator('.conflict .primary').textContent(), 'Keep both', 'comes first')
  await page
    .getByRole('listitem')
    .filter({ hasText: 'bert' })
    .getByRole('button', { name: 'Keep this version' })
    .click()
  await until('it is what bert wrote', () => readFileSync(anna.path('to ada.txt'), 'utf8') === 'berts plan\n')
  await button(page, 'Undo').last().click()
  await until('both are back', () => readdirSync(anna.dir).filter((name) => name.startsWith('to ada')).length === 2)

  // Merging.
  writeFileSync(anna.path('list.txt'), 'one\ntwo\nthree\n')
  await until('bert has the list', () => readFileSync(bert.path('list.txt'), 'utf8').includes('three'))
  await bert.unmount()
  await bert.dfs(['put', '-', '/list.txt'], { input: '<b>ONE</b>\ntwo\nthree\n' })
  writeFileSync(anna.path('list.txt'), 'one\ntwo\nTHREE\n')
  await bert.mount()
  await page.locator('.conflict', { hasText: 'list.txt' }).getByRole('button', { name: 'Merge' }).click()
  await page.getByRole('dialog').locator('ins', { hasText: '<b>ONE</b>' }).waitFor()
  t.alike(await complaints(page), [], 'a merged text')
  await button(page, 'Save merged version').click()
  await until('it is merged', () => readFileSync(bert.path('list.txt'), 'utf8') === '<b>ONE</b>\ntwo\nTHREE\n')

  // Links.
  await go(page, 'Files')
  await pick(page, 'trip')
  await button(page, 'Share').click()
  await page.getByLabel('Password (optional)').fill('so secret')
  t.alike(await complaints(page), [], 'a dialog')
  await button(page, 'Create link').click()
  const link = await page.getByLabel('Address').inputValue()
  const guest = await openPage(page.context().browser()!, link)
  await guest.page.getByLabel('Password').fill('so secret')
  t.alike(await complaints(guest.page), [], 'a door')
  await button(guest.page, 'Open').click()
  await rowOf(guest.page, 'day 1').getByText('day 1').click()
  await guest.page.getByText('a"b\'c&d #?%.txt').click()
  await guest.page.getByText('odd', { exact: true }).waitFor()
  t.is((await guest.page.request.get(new URL('/files/', link).href)).status(), 200, 'on this machine its user may read')
  await page.keyboard.press('Escape')
  await go(page, 'Share links')
  t.alike(await complaints(page), [], 'links')
  await button(page, 'Revoke').click()
  await page.getByText('No share links yet.').waitFor()
  t.is((await guest.page.request.get(link)).status(), 404)

  // A device crashes.
  await go(page, 'Status')
  await bert.crash()
  writeFileSync(anna.path('new.txt'), 'on anna alone')
  await page
    .locator('.verdict.danger')
    .getByText(/only (known to be )?on (this|one) device; bert was last seen/)
    .waitFor({ timeout: 60_000 })
  await anna.ok('mailbox', 'add', 'usb', join(anna.scratch, 'usb'))
  await button(page, 'Sync now').click()
  await page.getByText(/^Waiting for bert: \d+ change/).waitFor()
  t.alike(await complaints(page), [], 'in trouble')
  await anna.ok('http', 'off')
  await page.locator('.verdict.warning').getByText('The current status is not available.').waitFor()
  t.pass('a verdict that cannot be refreshed is withdrawn')
  t.alike(
    problems.filter((text) => !/40[34]|409|ERR_/.test(text)),
    [],
  )
})
