/** Actions on many items, slips of the hand, typed input and narrow windows, in a real browser with two devices. */
import * as fs from 'node:fs'
import type { Page } from 'playwright-core'
import { LAN_HOST, openPage } from '../helpers/browser.js'
import { longTest } from '../helpers/long-test.js'
import { act, button, complaints, go, PHONE, pick, rowOf, twoWithPage } from '../helpers/page.js'
import { until } from '../helpers/until.js'

const dialog = (page: Page) => page.getByRole('dialog').last()

longTest('an action on many items offers a choice, goes on after a failure, and can be undone', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const namesIn = (folder: string): string => fs.readdirSync(anna.path(folder)).sort().join()
  fs.mkdirSync(anna.path('to'))
  for (const name of ['a', 'b', 'c', 'd', 'to/b']) fs.writeFileSync(anna.path(name), name)
  const moveAll = async (choice: string): Promise<void> => {
    for (const name of 'abcd') await pick(page, name)
    await button(page, 'Move').click()
    await dialog(page).getByRole('button', { name: 'to', exact: true }).click()
    await button(page, 'Move here').click()
    await page.getByText('“b” already exists.').waitFor()
    await button(page, choice).click()
  }
  const undo = async (): Promise<void> => {
    await button(page, 'Undo').click()
    await page.getByText('Undone.').waitFor()
    t.alike([namesIn(''), namesIn('to'), fs.readFileSync(anna.path('to/b'), 'utf8')], ['a,b,c,d,to', 'b', 'to/b'])
    await button(page, 'Dismiss').click()
  }
  await page.route('**/files/c', (route) => route.abort(), { times: 1 })
  await moveAll('Keep both')
  await page.getByText('Moved 3 of 4 items to “to”.').waitFor()
  await page.getByText('“c” may not have been moved').waitFor()
  t.alike(await complaints(page), [], 'a result')
  t.is(namesIn('to'), 'a,b,b (copy),d')
  await undo()
  await moveAll('Replace')
  await page.getByText('Moved 4 items').waitFor()
  t.is(fs.readFileSync(anna.path('to/b'), 'utf8'), 'b')
  await undo()

  await act(page, 'a', 'Rename')
  await page.getByLabel('New name').fill('e')
  await page.keyboard.press('Enter')
  await page.getByText('Renamed to “e”.').waitFor()
  fs.renameSync(anna.path('e'), anna.path('f'))
  fs.writeFileSync(anna.path('e'), 'unrelated')
  await button(page, 'Undo').click()
  await page.getByText('“e” was not moved back: it has been moved or replaced since.').waitFor()
  await button(page, 'Dismiss').click()
  fs.renameSync(anna.path('f'), anna.path('a'))
  fs.rmSync(anna.path('e'))

  await anna.ok('share', '/to/b')
  await act(page, 'to', 'Rename')
  await page.getByLabel('New name').fill('other')
  await page.keyboard.press('Enter')
  await page.getByText('This ends 1 share link').waitFor()
  await button(page, 'Cancel').click()
  t.is(namesIn(''), 'a,b,c,d,to')

  const answer = Promise.withResolvers<void>()
  await page.route('**/shares', (route) => answer.promise.then(() => route.continue()))
  await act(page, 'a', 'Share')
  await button(page, 'Create link').click()
  await page.getByLabel('Password (optional)').press('Enter')
  answer.resolve()
  await page.getByLabel('Address').waitFor()
  await page.keyboard.press('Escape')
  t.is((await anna.json<unknown[]>('share', '--list')).length, 2, 'a slow answer does not lead to a second link')

  await page.getByRole('searchbox').fill('b')
  const hit = page.getByRole('row').filter({ hasText: 'in /to' })
  await hit.dragTo(hit, { sourcePosition: { x: 200, y: 20 }, targetPosition: { x: 215, y: 20 } })
  await page.getByRole('searchbox').fill('')

  await anna.ok('sync')
  for (const name of 'cd') fs.rmSync(anna.path(name))
  fs.mkdirSync(anna.path('c'))
  await go(page, 'Trash')
  for (const name of 'cd') await page.getByLabel(`Select ${name}`).check()
  await button(page, 'Restore 2 items').click()
  await button(page, 'Keep both').click()
  await page.getByText('Restored 2 items.').waitFor()
  t.alike([namesIn(''), namesIn('to')], ['a,b,c,c (copy),d,to', 'b'])
})

longTest('input means what it says', async (t) => {
  const { anna, bert, page } = await twoWithPage(t)
  fs.writeFileSync(anna.path('ru.txt'), Buffer.from('cff0e8e2e5f20d0a', 'hex'))
  fs.writeFileSync(anna.path('list.csv'), 'sep=;\r\nItem, kind;Price\r\nTea, green;3,50\r\n')
  fs.writeFileSync(anna.path('future'), '')
  fs.utimesSync(anna.path('future'), 1e13, 1e13)
  await rowOf(page, 'future').getByText('Invalid date').waitFor()
  await rowOf(page, 'list.csv').locator('.name').click()
  await page.getByRole('columnheader', { name: 'Item, kind' }).waitFor()
  await page.keyboard.press('Escape')
  await rowOf(page, 'ru.txt').locator('.name').click()
  await page.getByLabel('Encoding').selectOption('Windows-1251')
  await page.getByText('Привет').waitFor()
  await button(page, 'Edit').click()
  await button(page, 'Save as UTF-8').click()
  await until('bert has it', () => fs.readFileSync(bert.path('ru.txt'), 'utf8') === 'Привет\r\n')
  await page.keyboard.press('Escape')

  await go(page, 'Settings')
  await page.getByLabel('Copies of each file').press('ArrowDown')
  await page.getByLabel('History and trash').selectOption('Other…')
  await page.getByLabel(/^A time, such as/).fill('45 days')
  await page.keyboard.press('Enter')
  await page.getByText('History and trash: 45d.').waitFor()
  t.is((await anna.ok('config', 'get', 'replication')).trim(), 'all', 'an arrow key saves nothing')
  const cache = page.getByLabel(/Cache size/)
  for (const [text, said] of Object.entries({
    '1,000 G': 'may be 1 or 1000',
    5: 'has no unit',
    '1,1 GiB': 'at most',
  })) {
    await cache.fill(text)
    await cache.press('Enter')
    await page.locator('.notice').getByText(said).waitFor()
  }
  await until('the field has the limit', async () => (await cache.inputValue()) === '1.1G')

  fs.writeFileSync(anna.path('plan'), 'Heading\n=======\nbase\n')
  await anna.ok('sync', '--wait')
  await bert.unmount()
  await bert.dfs(['put', '-', '/plan'], { input: 'Heading\n=======\nbert\n' })
  fs.writeFileSync(anna.path('plan'), 'Heading\n=======\nanna\n')
  await bert.mount()
  await go(page, 'Conflicts')
  await button(page, 'Merge').click()
  await page.getByLabel('Merged text').fill('Heading\n=======\nanna\n=======\nbert\n')
  t.ok(await button(page, 'Save merged version').isDisabled(), 'a mark is left')
  await page.getByLabel('Merged text').fill('Heading\n=======\nboth\n')
  for (let n = 0; n < 4; n++) {
    await page.keyboard.press('Escape')
    await page.getByText('Discard your changes?').waitFor({ state: n % 2 === 0 ? 'visible' : 'detached' })
  }
  await button(page, 'Save merged version').click()
  await until('it is merged', () => fs.readFileSync(bert.path('plan'), 'utf8') === 'Heading\n=======\nboth\n')
})

longTest('a narrow phone is logged in to one folder, reaches everything, and is logged out', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const { port } = new URL(page.url())
  await anna.ok('http', 'on', `127.0.0.1:${port}`, '--public-url', `http://${LAN_HOST}:${port}`)
  fs.mkdirSync(anna.path('guests'))
  for (const name of ['guests/a', 'guests/b', 'secret']) fs.writeFileSync(anna.path(name), name)
  await page.goto((await anna.ok('web', '--no-open')).trim().replace('127.0.0.1', 'localhost'))
  await go(page, 'Devices')
  await button(page, 'Log in').click()
  await button(page, 'Choose a folder').click()
  await dialog(page).getByRole('button', { name: 'guests' }).click()
  await button(page, 'Choose this folder').click()
  await button(page, 'Show login link').click()
  await page.setViewportSize({ width: 340, height: 700 })
  const address = page.getByLabel('Address')
  t.ok(await address.evaluate((field: Record<string, number>) => field.scrollHeight <= field.clientHeight + 1))

  const options = { ...PHONE, viewport: { width: 340, height: 700 }, userAgent: 'Android Chrome' }
  const { page: phone } = await openPage(page.context().browser()!, await address.inputValue(), options)
  await pick(phone, 'a')
  await rowOf(phone, 'b').locator('.name').tap()
  await phone.getByRole('toolbar').getByText('2 items').waitFor()
  await button(phone, 'Clear selection').click()
  await button(phone, 'More tools').click()
  await phone.getByRole('menuitem', { name: 'Upload folder' }).waitFor()
  await phone.keyboard.press('Escape')
  t.is(await phone.evaluate('fetch("/files/secret").then(({ status }) => status)'), 403)
  await phone.setViewportSize({ width: 720, height: 340 })
  t.ok((await phone.getByRole('grid').boundingBox())!.height >= 180, 'a phone on its side has room for files')

  await phone.route('**/files/guests/a', (route) => route.fulfill({ status: 500, json: { message: 'it is damaged' } }))
  await act(phone, 'a', 'Download')
  await phone.getByText('The download has failed: it is damaged').waitFor()

  await page.keyboard.press('Escape')
  const row = page.getByRole('listitem').filter({ hasText: 'only /guests' })
  await row.getByText('Chrome on Android').waitFor()
  t.alike(await complaints(page), [], 'the logins')
  await row.getByRole('button').click()
  await dialog(page).getByRole('button', { name: 'Log out' }).click()
  await phone.getByText('Your login has expired or was revoked.').waitFor()
})

longTest('an action harms nothing that the user has not chosen', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const textsIn = (folder: string): string[] =>
    fs
      .readdirSync(anna.path(folder))
      .map((name) => fs.readFileSync(anna.path(`${folder}/${name}`), 'utf8'))
      .sort()
  for (const year of ['2025', '2026']) {
    fs.mkdirSync(anna.path(year))
    fs.writeFileSync(anna.path(`${year}/report.txt`), year, { mode: 0o600 })
  }
  fs.mkdirSync(anna.path('out'))
  await page.getByRole('searchbox').fill('report')
  await until('both are found', async () => (await rowOf(page, 'report.txt').count()) === 2)
  await page.getByRole('grid').press('Control+a')
  await button(page, 'Move').click()
  await dialog(page).getByRole('button', { name: 'out', exact: true }).click()
  await button(page, 'Move here').click()
  await button(page, 'Replace').click()
  await page.getByText('Moved 2 items').waitFor()
  t.alike(textsIn('out'), ['2025', '2026'], 'items of one name do not replace each other')

  await page.goto(new URL('#/out', page.url()).href)
  await pick(page, 'report (copy).txt')
  fs.renameSync(anna.path('out/report (copy).txt'), anna.path('away'))
  await rowOf(page, 'report (copy).txt').waitFor({ state: 'detached' })
  await page.getByRole('grid').press('Delete')

  const isIdentified = page.waitForResponse('**/trail?*')
  await act(page, 'report.txt', 'Share')
  await isIdentified
  fs.renameSync(anna.path('away'), anna.path('out/report.txt'))
  await button(page, 'Create link').click()
  await page.getByText('has been moved or replaced meanwhile').waitFor()
  await page.reload()

  await rowOf(page, 'report.txt').locator('.name').click()
  await button(page, 'Edit').click()
  await page.locator('.editor textarea').fill('mine')
  fs.writeFileSync(anna.path('out/report.txt'), 'theirs', { flag: 'r+' })
  await button(page, 'Save').click()
  await button(page, 'Save my version as a copy').click()
  await page.getByText('Saved your version as').waitFor()
  t.alike(textsIn('out'), ['mine', 'theirs'], 'the key has not deleted the neighbor')
  t.is(fs.statSync(anna.path('out/report (copy).txt')).mode & 0o777, 0o600)
})
