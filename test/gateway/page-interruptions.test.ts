/** The web page in a real browser, while the daemon restarts, the network fails, and files are renamed. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { longTest } from '../helpers/long-test.js'
import { button, go, rowOf, twoWithPage } from '../helpers/page.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

/** Holds back the requests that match, from the one after the first `passing` on, until they are released. */
async function hold(page: Page, url: string, passing = 0): Promise<{ reached: Promise<void>; release(): void }> {
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  await page.route(url, async (route) => {
    if (passing-- <= 0) {
      reached.resolve()
      await released.promise
    }
    await route.continue().catch(() => {})
  })
  return { reached: reached.promise, release: released.resolve }
}

test('an upload and an edit survive a crash of the daemon and a rename', async (t) => {
  const { anna, bert, page } = await twoWithPage(t)
  const local = join(scratchDir(t), 'up')
  const names = Array.from({ length: 12 }, (_, n) => `${n >> 1}/${n}`)
  for (const name of names) {
    fs.mkdirSync(join(local, name, '..'), { recursive: true })
    fs.writeFileSync(join(local, name), name)
  }
  fs.mkdirSync(anna.path('inbox'))
  fs.writeFileSync(anna.path('inbox/log.txt'), 'typo\n')
  fs.linkSync(anna.path('inbox/log.txt'), anna.path('twin'))
  await anna.ok('sync', '--wait')
  await rowOf(page, 'inbox').locator('.name').click()
  await rowOf(page, 'log.txt').waitFor()

  const patches = await hold(page, '**/uploads/*', 3)
  await page.getByLabel('Folder to upload').setInputFiles(local)
  await patches.reached
  await rowOf(page, 'log.txt').locator('.name').click()
  await button(page, 'Edit').click()
  await page.locator('.editor textarea').fill('fix\n')
  await anna.ok('sync')
  await anna.crash()
  await page.locator('.frame.stale').waitFor()
  t.is(await page.locator('.safety.safe').count(), 0)
  await anna.mount()
  fs.renameSync(anna.path('inbox'), anna.path('filed'))
  fs.mkdirSync(anna.path('inbox'))
  fs.renameSync(anna.path('filed/up'), anna.path('filed/new'))
  patches.release()
  await page.getByText('Uploaded 12 files.').waitFor()
  t.alike(
    names.map((name) => fs.readFileSync(anna.path('filed/new', name), 'utf8')),
    names,
  )

  fs.renameSync(anna.path('filed/log.txt'), anna.path('filed/diary.txt'))
  await anna.ok('sync', '--wait')
  using stack = new DisposableStack()
  const appenders = [anna, bert].map((device) => stack.adopt(fs.openSync(device.path('twin'), 'a'), fs.closeSync))
  await button(page, 'Save').click()
  await page.getByRole('heading', { name: 'diary.txt' }).waitFor()
  await until('bert has the edit', () => fs.readFileSync(bert.path('twin'), 'utf8') === 'fix\n')
  fs.writeSync(appenders[0], 'anna\n')
  fs.fsyncSync(appenders[0])
  await until('bert has the line', () => fs.readFileSync(bert.path('twin'), 'utf8') === 'fix\nanna\n')
  fs.writeSync(appenders[1], 'bert\n')
  await page.locator('.viewer pre').getByText('fix anna bert').waitFor()
  t.alike(fs.readdirSync(anna.path('inbox')), [], 'the folder that has taken the old name gets nothing')
})

longTest('a large upload resumes after dfs stop, and a closed draft is found under its new name', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const [local, content] = [join(scratchDir(t), 'film'), randomBytes(30 << 20)]
  fs.writeFileSync(local, content)
  const devtools = await page.context().newCDPSession(page)
  const throttle = (uploadThroughput: number) =>
    devtools.send('Network.emulateNetworkConditions', {
      offline: false,
      latency: 0,
      downloadThroughput: -1,
      uploadThroughput,
    })
  await throttle(4 << 20)
  await page.getByLabel('Files to upload').setInputFiles(local)
  await page.getByText(/^[4-9].*MiB of 30/).waitFor()
  await anna.unmount()
  await page.getByText('the server is off').waitFor()
  await throttle(-1)
  await anna.mount()
  await page.getByText('Uploaded 1 file.').waitFor()
  t.ok(fs.readFileSync(anna.path('film')).equals(content))

  const edit = async (name: string): Promise<void> => {
    fs.writeFileSync(anna.path(name), 'old')
    await rowOf(page, name).locator('.name').click()
    await button(page, 'Edit').click()
    await page.locator('.editor textarea').fill('new')
    await page.keyboard.press('Escape')
    await page.getByText(`Your changes to “${name}” are not saved.`).waitFor()
  }
  await edit('a.txt')
  fs.renameSync(anna.path('a.txt'), anna.path('b.txt'))
  await rowOf(page, 'b.txt').locator('.name').click()
  await button(page, 'Save').click()
  await button(page, 'Done').click()
  t.is(fs.readFileSync(anna.path('b.txt'), 'utf8'), 'new')
  await page.keyboard.press('Escape')
  await edit('gone.txt')
  fs.rmSync(anna.path('gone.txt'))
  await button(page, 'Continue').click()
  await button(page, 'Replace the other version').click()
  await page.getByText('Saved “gone.txt”.').waitFor()
  t.is(fs.readFileSync(anna.path('gone.txt'), 'utf8'), 'new')
  t.is(await page.getByText('are not saved').count(), 0)
})

longTest('an upload replaces only the file that was asked about, and brings back no deleted folder', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const local = join(scratchDir(t), 'plan')
  fs.writeFileSync(local, 'uploaded')
  fs.mkdirSync(anna.path('docs'))
  fs.writeFileSync(anna.path('docs/plan'), 'old')
  await rowOf(page, 'docs').locator('.name').click()
  const replace = async (meanwhile: () => void): Promise<void> => {
    await rowOf(page, 'plan').waitFor()
    const patches = await hold(page, '**/uploads/*')
    await page.getByLabel('Files to upload').setInputFiles(local)
    await button(page, 'Replace').click()
    await patches.reached
    meanwhile()
    patches.release()
  }
  await replace(() => fs.writeFileSync(anna.path('docs/plan'), 'precious'))
  await rowOf(page, 'plan (1)').waitFor()
  t.is(fs.readFileSync(anna.path('docs/plan'), 'utf8'), 'precious')
  await replace(() => fs.rmSync(anna.path('docs'), { recursive: true }))
  await page.getByText('“plan”: Its folder has been deleted').waitFor()
  t.absent(fs.existsSync(anna.path('docs')))
})

longTest('views say when they are stale, give up on a silent server, and follow the drive', async (t) => {
  const { anna, bert, page } = await twoWithPage(t)
  await go(page, 'Devices')
  await page.getByText(/^Connected/).waitFor()
  const status = await hold(page, '**/api/status*')
  await page.getByText('dfs is slow to answer.', { exact: false }).waitFor()
  await page.getByText('Connection unknown').waitFor()
  t.is(await page.locator('.dot.on, .safety.safe').count(), 0)
  status.release()
  await page.getByText(/^Connected/).waitFor()

  const trash = await hold(page, '**/api/trash*')
  await go(page, 'Trash')
  await page.getByText('has not answered within 20 seconds').waitFor()
  trash.release()
  await page.getByText('The trash is empty.').waitFor()
  fs.writeFileSync(bert.path('old'), 'text')
  await bert.ok('sync', '--wait')
  fs.rmSync(bert.path('old'))
  await button(page, 'Restore').waitFor()

  for (let n = 0; n < 200; n++) fs.writeFileSync(anna.path(`report ${n}`), 'x'.repeat(n))
  await go(page, 'Files')
  await page.getByRole('searchbox').fill('report 7*')
  await page.getByText('11 items found').waitFor()
  fs.writeFileSync(bert.path('report 700'), '')
  await page.getByText('12 items found').waitFor()
  await page.getByRole('button', { name: /^Size/ }).click()
  await page.reload()
  await page.getByText('12 items found').waitFor()
  t.ok((await page.getByRole('row').first().innerText()).startsWith('report 79'), 'a reload keeps search and order')
  await page.getByRole('searchbox').fill('')
  await page.getByText('201 items').waitFor()
  await page.getByRole('grid').press('End')
  await rowOf(page, 'report 0').waitFor()
  await go(page, 'Status')
  await page.goBack()
  await rowOf(page, 'report 0').waitFor()
  t.pass('Back returns to the scroll position')

  const { port } = new URL(page.url())
  await anna.ok('http', 'on', `127.0.0.1:${port}`, '--tls')
  const moved = await page.getByRole('link', { name: 'Open the new address' }).first().getAttribute('href')
  t.is(moved, page.url().replace('http:', 'https:'))
})

longTest('an abandoned upload is resumed only for the same contents and the same folder', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const local = join(scratchDir(t), 'vault')
  const devtools = await page.context().newCDPSession(page)
  const write = (): void => {
    fs.writeFileSync(local, randomBytes(8 << 20))
    fs.utimesSync(local, 1, 1)
  }
  const upload = async (folder: string, uploadThroughput: number): Promise<void> => {
    await page.goto(new URL(`#/${folder}`, page.url()).href)
    await page.getByRole('heading', { name: folder }).waitFor({ state: 'attached' })
    await devtools.send('Network.emulateNetworkConditions', {
      offline: false,
      latency: 0,
      downloadThroughput: -1,
      uploadThroughput,
    })
    await page.getByLabel('Files to upload').setInputFiles(local)
    await page.getByText(uploadThroughput < 0 ? 'Uploaded 1 file.' : /^[2-6].*MiB of 8/).waitFor()
    await page.reload()
  }
  page.on('dialog', (dialog) => void dialog.accept())
  let starts = 0
  page.on(
    'request',
    (request) => (starts += Number(request.method() === 'POST' && request.url().includes('/uploads?'))),
  )
  const replaceFolder = (): void => {
    fs.renameSync(anna.path('moved'), anna.path('public'))
    fs.mkdirSync(anna.path('moved'))
  }
  write()
  for (const [folder, change] of Object.entries({ same: () => {}, changed: write, moved: replaceFolder })) {
    fs.mkdirSync(anna.path(folder))
    starts = 0
    await upload(folder, 2 << 20)
    change()
    await upload(folder, -1)
    t.ok(fs.readFileSync(anna.path(`${folder}/vault`)).equals(fs.readFileSync(local)), folder)
    t.is(starts, folder === 'same' ? 1 : 2)
  }
})

longTest('an upload fails if its file is changed while it waits', async (t) => {
  const { page } = await twoWithPage(t)
  const local = join(scratchDir(t), 'draft')
  fs.writeFileSync(local, 'first')
  const { reached, release } = await hold(page, '**/uploads?**')
  await page.getByLabel('Files to upload').setInputFiles(local)
  await reached
  fs.writeFileSync(local, 'saved again')
  release()
  await t.execution(page.getByText('changed or removed since you chose it').waitFor())
})
