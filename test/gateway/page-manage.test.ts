/** Recent changes, the trash, earlier states, backups, settings, devices and logins, in a real browser with two devices. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Locator } from 'playwright-core'
import { SETTINGS, type SettingName, type SettingRule } from '../../lib/tree/settings.js'
import { LAN_HOST, openPage } from '../helpers/browser.js'
import { TestDevice } from '../helpers/devices.js'
import { ask } from '../helpers/http.js'
import { longTest } from '../helpers/long-test.js'
import { act, button, complaints, faultsIn, go, rowOf, twoWithPage } from '../helpers/page.js'
import { shell } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test('mistakes are undone with the trash, the history and snapshots; backups show their state', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t, { timezoneId: 'Asia/Kolkata' })
  const bertHas = (path: string, text: string): Promise<boolean> =>
    until(`${path} is "${text}"`, () => readFileSync(bert.path(path), 'utf8') === text)
  mkdirSync(bert.path('thesis/figures'), { recursive: true })
  writeFileSync(bert.path('thesis/intro.txt'), 'first draft')
  writeFileSync(bert.path('thesis/figures/one.txt'), 'figure')
  await bert.ok('sync', '--wait')
  const thenMs = Math.floor(Date.now() / 1000) * 1000

  await go(page, 'Backups')
  await page.getByText('This device makes no backups.').waitFor()
  await button(page, 'New snapshot').click()
  await page.getByLabel('Name').fill('good state')
  await button(page, 'Create').click()
  await page.getByRole('link', { name: 'Browse' }).waitFor()
  // The history combines writes that follow each other closely.
  await until('that second is well over', () => Date.now() > thenMs + 2000)
  writeFileSync(bert.path('thesis/intro.txt'), 'ruined')
  rmSync(bert.path('thesis/figures'), { recursive: true })
  await bert.ok('sync', '--wait')

  await go(page, 'Trash')
  await page.getByText(/on bert · was in \/thesis · 1 file/).waitFor()
  t.alike(await complaints(page), [], 'the trash')
  await button(page, 'Restore').click()
  await page.getByText('The trash is empty.').waitFor()
  await bertHas('thesis/figures/one.txt', 'figure')

  await go(page, 'Files')
  await rowOf(page, 'thesis').getByText('thesis').click()
  await button(page, 'History').click()
  const local = new Date(thenMs)
    .toLocaleString('sv', { timeZone: 'Asia/Kolkata' })
    .replace(' ', 'T')
    .replace(/:00$/, '')
  await page.getByLabel('Show this folder as it was at').fill(local)
  t.alike(await complaints(page), [], 'choosing a time')
  await button(page, 'Show').click()
  await page.getByText('This is the folder as it was').waitFor()
  await rowOf(page, 'intro.txt').locator('.name').click()
  await page.getByRole('dialog').getByText('first draft').waitFor()
  t.is(await button(page, 'Edit').count(), 0)
  await page.keyboard.press('Escape')
  t.alike(await complaints(page), [], 'a past folder')
  await button(page, 'Restore this folder').click()
  await page.getByRole('dialog').getByRole('button', { name: 'Restore' }).click()
  await bertHas('thesis/intro.txt', 'first draft')

  writeFileSync(bert.path('thesis/newer.txt'), 'newer')
  await rowOf(page, 'newer.txt').waitFor()
  await page.goBack()
  await button(page, 'Rewind').click()
  await page.getByText('1 newer item to the trash: /thesis/newer.txt').waitFor()
  await page.getByRole('dialog').getByRole('button', { name: 'Rewind' }).click()
  await until('the newer file has gone', () => !existsSync(bert.path('thesis/newer.txt')))
  await page.locator('.notice', { hasText: 'Rewound' }).getByRole('button', { name: 'Undo' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Rewind' }).click()
  await bertHas('thesis/newer.txt', 'newer')

  await go(page, 'Backups')
  await page.getByRole('link', { name: 'Browse' }).click()
  await page.getByText('This is a snapshot').waitFor()
  t.is(await button(page, 'Upload').count(), 0)
  await act(page, 'thesis', 'Copy')
  await button(page, 'Copy here').click()
  await button(page, 'Keep both').click()
  await bertHas('thesis (copy)/intro.txt', 'first draft')
  writeFileSync(bert.path('thesis (copy)/intro.txt'), 'a copy from a snapshot can be changed')
  await go(page, 'Backups')
  await button(page, 'Delete').click()
  await button(page, 'Delete snapshot').click()
  await until('the snapshot is gone', () => !existsSync(bert.path('.dfs/snapshots/good state')))

  const target = join(anna.scratch, 'usb')
  mkdirSync(target)
  await anna.ok('backup', 'add', 'usb', target, '--every', 'never')
  await page.getByText('No backup has completed yet.').waitFor()
  await button(page, 'Back up now').click()
  await page.getByText(/^Last backed up/).waitFor()
  await button(page, 'Verify').click()
  await page.getByText('The backup “usb” is intact.').waitFor()
  renameSync(target, `${target} unplugged`)
  await button(page, 'Back up now').click()
  await page.getByText(/^Failed/).waitFor()
  t.alike(await complaints(page), [], 'a failed backup')
  t.alike(faultsIn(problems), [])
})

test('on a Raft drive, a text is edited, and two deleted folders of one name are both restored', async (t) => {
  const { bert, page, problems } = await twoWithPage(t, {}, 'raft')
  const bertHas = (path: string, text: string): Promise<boolean> =>
    until(`${path} is "${text}"`, () => readFileSync(bert.path(path), 'utf8') === text)
  for (const name of ['older', 'newer']) {
    mkdirSync(bert.path('notes'))
    writeFileSync(bert.path(`notes/${name}.txt`), name)
    await bert.ok('sync', '--wait')
    rmSync(bert.path('notes'), { recursive: true })
    await bert.ok('sync', '--wait')
  }

  await go(page, 'Trash')
  await page.getByText('Restore the newer item of this name first.').waitFor()
  t.is(await button(page, 'Restore').count(), 1)
  await button(page, 'Restore').click()
  await bertHas('notes/newer.txt', 'newer')
  await page.getByRole('listitem').filter({ hasText: 'older.txt' }).getByRole('button').click()
  await bertHas('notes/older.txt', 'older')

  await go(page, 'Files')
  await rowOf(page, 'notes').getByText('notes').click()
  await rowOf(page, 'older.txt').locator('.name').click()
  await button(page, 'Edit').click()
  for (const text of ['saved once', 'saved twice']) {
    await page.getByLabel('Contents of older.txt').fill(text)
    await button(page, 'Save').click()
    await bertHas('notes/older.txt', text)
  }
  t.alike(faultsIn(problems), [])
})

test('devices are invited, renamed, paused and removed; a login ends', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  const cleo = new TestDevice(t, 'cleo')
  await go(page, 'Devices')
  await button(page, 'Invite').click()
  await page.getByLabel('Read only').check()
  await button(page, 'Create invitation').click()
  await page.getByAltText('QR code of the words').waitFor()
  t.alike(await complaints(page), [], 'an invitation')
  await cleo.ok(...(await page.getByLabel('Command').inputValue()).split(' && dfs mount ')[0].split(' ').slice(1))
  await page.getByText('“cleo” has joined the drive.').waitFor()
  await page.locator('.devices li', { hasText: 'cleo' }).getByText('read-only').waitFor()
  await button(page, 'Invite').click()
  await button(page, 'Create invitation').click()
  await page.getByLabel('Command').waitFor()
  const canceling = page.waitForResponse((answer) => answer.request().method() === 'DELETE')
  await button(page, 'Close').click()
  await button(page, 'End invitation').click()
  await canceling
  t.alike(await anna.json('invite', '--cancel'), { canceled: 0 }, 'closing the dialog has canceled the invitation')

  await act(page, 'cleo', 'Rename')
  await page.getByLabel('New name').fill('bert')
  await page.getByRole('dialog').getByRole('button', { name: 'Rename' }).click()
  const bertId = (await bert.status()).device
  const label = `bert (${bertId.slice(0, 8)})`
  await page.getByText(label).waitFor()
  t.alike(await complaints(page), [], 'two devices with one name')

  await button(page, 'Pause').click()
  await page.getByRole('menuitem', { name: 'For 1 hour' }).click()
  await page.getByText(/^Transfers are paused until/).waitFor()
  await page.getByLabel('Upload limit').fill('fast')
  await button(page, 'Save').click()
  await page.getByText('“fast” is not a valid size').waitFor()
  await page.getByLabel('Upload limit').fill('2,5 M')
  await button(page, 'Save').click()
  await page.getByText('Saved the speed limits.').waitFor()
  const { upBytesPerS, downBytesPerS, pausedBy } = await anna.json<Record<string, unknown>>('limit')
  t.alike([upBytesPerS, downBytesPerS, pausedBy], [2.5 * 2 ** 20, null, 'user'])
  await button(page, 'Resume').click()
  await page.getByText('Transfers are running').waitFor()

  // No token may invite or remove, and neither may a browser that logged in with one.
  const secret = (await anna.ok('token', 'create', '--write')).trim()
  const { host, origin } = new URL(page.url())
  const withToken = { headers: { authorization: `Bearer ${secret}` } }
  const address = host.replace('localhost', '127.0.0.1')
  t.is((await ask(address, 'POST', '/invitations', { ...withToken, body: { role: 'full' } })).status, 403)
  t.is((await ask(address, 'DELETE', `/devices/${bertId}`, withToken)).status, 403)
  t.is((await ask(address, 'DELETE', `/devices/${bertId}`)).status, 401)
  const other = await openPage(page.context().browser()!, `${origin.replace('localhost', LAN_HOST)}/#login=${secret}`)
  await go(other.page, 'Devices')
  await button(other.page, 'Log in').waitFor()
  t.is(await button(other.page, 'Invite').count(), 0)
  t.is(await other.page.evaluate(`fetch('/devices/${bertId}', { method: 'DELETE' }).then((a) => a.status)`), 403)
  await button(other.page, 'Log out').click()
  await other.page.getByRole('heading', { name: 'Log in to dfs' }).waitFor()
  t.alike(await complaints(other.page), [], 'the login')
  t.alike(await other.page.context().cookies(), [])

  await act(page, label, 'Remove')
  await page.getByText('These are removed with it').waitFor()
  t.alike(await complaints(page), [], 'a removal')
  await button(page, 'Remove device').click()
  t.ok((await page.getByLabel('New key', { exact: true }).inputValue()).length > 50)
  await page.keyboard.press('Escape')
  await button(page, 'Cancel').click()
  await button(page, 'Done').click()
  await until('bert is no member', async () => !(await anna.devices()).some(({ device }) => device === bertId))
  await until('the page shows that', async () => (await page.locator('.devices li').count()) === 2)

  for (const { id } of await anna.json<{ id: string }[]>('token', 'list')) await anna.ok('token', 'revoke', id)
  await page.getByText('Your login has expired or was revoked.').waitFor()
  t.is(await page.locator('.safety').count(), 0, 'a revoked browser shows no verdict')
  await page.goto((await anna.ok('web', '--no-open')).trim())
  await page.getByText('This folder is empty.').waitFor()
  t.alike(faultsIn(problems), [])
})

test('no click drops history without asking', async (t) => {
  const { anna, page } = await twoWithPage(t)
  await anna.ok('config', 'set', 'retention', 'auto')
  writeFileSync(anna.path('photo'), randomBytes(2_000_000))
  await anna.ok('sync', '--wait')
  rmSync(anna.path('photo'))
  await until('the deletion is history', async () => (await anna.status()).history!.bytes! >= 2_000_000)
  await go(page, 'Status')
  await page.locator('li', { hasText: 'Free space' }).getByRole('button').click()
  await page.getByText(/^Freed /).waitFor()
  await go(page, 'Settings')
  await page.getByLabel(/Cache size/).fill('0.0005G')
  await page.getByLabel(/Cache size/).press('Enter')
  await page.getByRole('dialog').getByText('drops up to 1').waitFor()
  await button(page, 'Cancel').click()
  const retention = page.getByLabel('History and trash')
  await retention.selectOption('Off')
  await button(page, 'Save').first().click()
  await page.getByRole('dialog').getByText('1 deleted file').waitFor()
  await button(page, 'Cancel').click()
  await until('the choice shows what applies', async () => (await retention.inputValue()) === 'auto')
  t.ok((await anna.ok('trash')).includes('/photo'))
  await retention.selectOption('Off')
  await button(page, 'Save').first().click()
  await page.getByRole('dialog').getByText('whole history').waitFor()
  await button(page, 'Drop history').click()
  await page.getByText('History and trash: Off.').waitFor()
  t.absent((await anna.status()).history)
})

test('settings are switched, chosen, typed and reset, and the rare ones are folded away', async (t) => {
  const { anna, page, problems } = await twoWithPage(t)
  const becomes = (name: string, value: string): Promise<boolean> =>
    until(`${name} is ${value}`, async () => (await anna.ok('config', 'get', name)).trim() === value)
  await go(page, 'Settings')
  await page.getByRole('switch', { name: 'Lock files across devices' }).click()
  await becomes('locks', 'local')
  await button(page, 'Reset to “On”').click()
  await becomes('locks', 'connected')
  await page.getByLabel('Copies of each file').selectOption('1 copy')
  await button(page, 'Save').first().click()
  await button(page, 'Cancel').click()
  await becomes('replication', 'all')

  const keepFree = page.getByLabel('Disk space to keep free')
  t.absent(await keepFree.isVisible())
  await page.getByText('Advanced settings').click()
  await keepFree.selectOption('Other…')
  const field = page.getByLabel('A size, such as 50G')
  await field.fill('much')
  await field.press('Enter')
  await page.getByText(/keep-free expects/i).waitFor()
  t.alike(await complaints(page), [], 'the settings')
  await field.fill('1M')
  await field.press('Enter')
  await becomes('keep-free', '1M')
  await until('the choice shows it', async () => (await keepFree.inputValue()) === '1M')

  for (const name of await page.locator('.settings code').allTextContents()) {
    const row = page.locator('li', { has: page.locator(`#setting-${name}`) })
    t.is(await row.locator('select, [role=switch]').count(), 1, `${name} has a switch or a choice`)
    const rule: SettingRule = SETTINGS[name as SettingName]
    for (const option of await row.locator('option:not([value=""])').all()) {
      const value = await option.evaluate((element: { value: string }) => element.value)
      t.is(rule.normal(value), value)
    }
  }
  t.alike(faultsIn(problems), [])
})

test('recent changes are listed by device and undone, and several items leave the trash at once', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  const line = (text: string): Locator => page.locator('.cards > li', { hasText: text })
  const undo = async (text: string): Promise<void> => {
    await line(text).getByRole('button', { name: 'Undo' }).click()
    await page.getByRole('dialog').getByRole('button', { name: 'Undo' }).click()
  }
  mkdirSync(bert.path('<b>trip'))
  for (const name of ['one', 'two', 'three']) writeFileSync(bert.path(`<b>trip/${name}`), name)
  await bert.ok('sync', '--wait')
  writeFileSync(anna.path('<b>trip/two'), 'later work')
  await anna.ok('sync', '--wait')

  await go(page, 'Changes')
  await line('Added “<b>trip”').getByText('3 files').click()
  t.alike(await page.locator('.recent h3').allTextContents(), ['anna (this device)', 'bert'])
  t.alike(await complaints(page), [], 'the changes')
  await undo('Added “<b>trip”')
  await page.getByRole('dialog', { name: 'The change was partly undone' }).getByRole('link', { name: 'two' }).waitFor()
  t.alike(await complaints(page), [], 'a partial undo')
  await button(page, 'OK').click()
  t.alike(readdirSync(anna.path('<b>trip')), ['two'])
  t.is(readFileSync(anna.path('<b>trip/two'), 'utf8'), 'later work')

  const secret = (await anna.ok('token', 'create', '--write', '--folder', '/<b>trip')).trim()
  writeFileSync(bert.path('private'), 'text')
  await bert.ok('sync', '--wait')
  const origin = new URL(page.url()).origin.replace('localhost', LAN_HOST)
  const guest = await openPage(page.context().browser()!, `${origin}/#login=${secret}`)
  await go(guest.page, 'Changes')
  await guest.page.locator('.recent h3', { hasText: 'bert' }).waitFor()
  t.absent(/private|three|Undo/.test((await guest.page.locator('main').textContent())!))

  rmSync(bert.path('private'))
  await bert.ok('sync', '--wait')
  await go(page, 'Trash')
  await page.getByText('Deleted items stay here for 30 days.').waitFor()
  await button(page, 'Select all').click()
  t.alike(await complaints(page), [], 'a selection in the trash')
  await page.getByRole('button', { name: /^Restore \d items$/ }).click()
  await page.getByText('The trash is empty.').waitFor()
  t.alike(readdirSync(anna.path('<b>trip')).sort(), ['one', 'three', 'two'])
  t.ok(existsSync(anna.path('private')))
  // Over plain HTTP, the browser reports that it ignores this header.
  const ofGuest = guest.problems.filter((text) => !text.includes('Cross-Origin-Opener-Policy'))
  t.alike(faultsIn([...problems, ...ofGuest]), [])
})

longTest('an undo leaves out what the user unticks, and no action depends on the clock of the browser', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  const textOf = (path: string): string => readFileSync(anna.path(path), 'utf8')
  const pause = (ms: number, fromMs = Date.now()) => until('a pause has passed', () => Date.now() > fromMs + ms)
  await page.clock.setSystemTime(Date.now() + 60_000)
  for (const folder of ['notes', 'letters', 'book']) mkdirSync(anna.path(folder))
  const paths = ['notes/a', 'notes/b', 'letters/c']
  for (const text of ['good', 'bad', 'worse']) {
    for (const path of paths) writeFileSync(anna.path(path), text)
    await anna.ok('sync', '--wait')
    await pause(2200)
  }
  await go(page, 'Changes')
  for (const n of [0, 1]) await page.getByLabel('Select: Changed 3 items').nth(n).check()
  await button(page, 'Undo 2 changes').click()
  await page.getByLabel('Everything in /letters').uncheck()
  t.alike(await complaints(page), [], 'the items')
  await page.getByRole('dialog').getByRole('button', { name: 'Undo' }).click()
  await page.getByText('Undone.').waitFor()
  t.alike(paths.map(textOf), ['good', 'good', 'worse'])

  await bert.ok('stop')
  rmSync(anna.path('letters/c'))
  mkdirSync(anna.path('.Trash-0/files'), { recursive: true })
  renameSync(anna.path('book'), anna.path('.Trash-0/files/book'))
  // By this process, which has read the file, it would be a save.
  await shell('echo another > letters/c', { cwd: anna.dir })
  await bert.ok('mkdir', '/book/chapter')
  await bert.mount()
  await until('the folder is back', () => existsSync(anna.path('book/chapter')))
  await go(page, 'Trash')
  await page.locator('li', { hasText: 'another file has its name now' }).getByRole('button').click()
  await button(page, 'Keep both').click()
  await page.getByText('is called “c (copy)”').waitFor()
  t.is(textOf('letters/c (copy)'), 'worse')
  await go(page, 'Changes')
  await page.getByText('1 item came back').click()
  t.alike(await complaints(page), [], 'the summary')
  await page.locator('li', { hasText: '1 item came back' }).getByRole('button', { name: 'Undo' }).click()
  await page.locator('dialog footer').getByRole('button', { name: 'Undo' }).click()
  await until('it is in the trash again', () => !existsSync(bert.path('book')))

  await go(page, 'Files')
  await act(page, 'notes', 'Delete')
  await page.locator('.notice', { hasText: 'Deleted' }).getByRole('button', { name: 'Undo' }).click()
  await until('the deletion is undone', () => textOf('notes/a') === 'good')
  t.alike(faultsIn(problems), [])
})

longTest('the page holds up to slow answers, a lost network and a double click', async (t) => {
  const { anna, page } = await twoWithPage(t)
  for (const name of ['one', 'two']) {
    writeFileSync(anna.path(name), name)
    await anna.ok('share', `/${name}`)
  }
  await go(page, 'Share links')
  await button(page, 'Revoke').first().dblclick({ delay: 300 })
  await until('one link is left', async () => (await button(page, 'Revoke').count()) === 1)

  await page.locator('.safety.safe').waitFor()
  let answer!: () => void
  const held = new Promise<void>((resolve) => (answer = resolve))
  await page.route('**/api/status*', (route) => held.then(() => route.continue()))
  await page.getByText('Status unknown').first().waitFor({ timeout: 60_000 })
  answer()
  await page.locator('.safety.safe').waitFor()
  await page.context().setOffline(true)
  await page.getByText('Reconnecting…').waitFor({ timeout: 15_000 })
  await go(page, 'Conflicts')
  await page.getByRole('main').getByRole('alert').waitFor()
  await page.context().setOffline(false)
  await page.getByText('No conflicts.').waitFor()
  await go(page, 'Share links')
  await button(page, 'Revoke').waitFor()
  t.is(await button(page, 'Revoke').count(), 1)

  const local = scratchDir(t)
  for (const name of ['a', 'b', 'c']) {
    mkdirSync(join(local, 'up', name), { recursive: true })
    writeFileSync(join(local, 'up', name, 'file'), name)
  }
  let refusals = 5
  await page.route('**/api/mkdir', (route) => (refusals-- > 0 ? route.abort() : route.continue()))
  await go(page, 'Files')
  await page.locator('input[webkitdirectory]').setInputFiles(join(local, 'up'))
  await page.getByText('Uploaded 3 files.').waitFor()
  t.is(readFileSync(anna.path('up/c/file'), 'utf8'), 'c')
})
