/** Text files and the controls of the file browser, in a real browser with two devices. */
import test from 'brittle'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { longTest } from '../helpers/long-test.js'
import { act, button, complaints, faultsIn, go, pick, rowOf, twoWithPage } from '../helpers/page.js'
import { redAndBlue } from '../helpers/photos.js'
import { until } from '../helpers/until.js'

const SCRIPT = 'window.top.hasRun=true'

test('text files are shown and edited, and no file runs a script', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')
  const markup = `<img src=x onerror="${SCRIPT}">`
  const files = {
    'notes.txt': 'one\n',
    'empty.txt': '',
    'windows.txt': utf16('\uFEFFGrüße\r\n世界\r\n'),
    'unmarked.txt': utf16('Grüße ohne Marke').swap16(),
    'latin.txt': Buffer.from('Grüße\n', 'latin1'),
    'binary.dat': Buffer.from([0x7f, 0x45, 0x4c, 0x46, 2, 1, 1, 0, 0, 0, 0, 0]),
    'large.txt': `x${'ü'.repeat(600_000)}`,
    'prices.csv': `Item;Price\n"Tea; green";3,50\n${markup};1\n`,
    'photo.jpg': await redAndBlue(),
    'read me.md': [
      '# Title\n\n**bold** ![here](photo.jpg) ![status](/api/status) ![far](http://127.0.0.1:9/far.png)',
      `[notes](notes.txt) [bad](javascript:${SCRIPT}) [worse](data:text/html,x) ${markup}`,
      `<script>${SCRIPT}</script>\n\n| a | b |\n|---|--:|\n| 1 | 2 |`,
    ].join('\n\n'),
    'drawing.svg': `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="${SCRIPT}"><script>${SCRIPT}</script></svg>`,
    'page.html': `<script>${SCRIPT}</script>`,
    [markup]: markup,
  }
  for (const [name, content] of Object.entries(files)) writeFileSync(bert.path(name), content)
  await bert.ok('sync', '--wait')
  const viewer = page.locator('.viewer')
  const editor = viewer.getByRole('textbox')
  const open = async (name: string): Promise<void> => {
    if (await viewer.isVisible()) await viewer.getByRole('button', { name: 'Close' }).click()
    await rowOf(page, name).locator('.name').click()
  }
  const edit = async (name: string, text: string): Promise<void> => {
    await open(name)
    await button(page, 'Edit').click()
    await editor.fill(text)
  }
  const bertHas = (name: string, content: Buffer | string): Promise<boolean> =>
    until(`bert has the new ${name}`, () => readFileSync(bert.path(name)).equals(Buffer.from(content)))

  for (const [name, text] of Object.entries({
    'windows.txt': 'Grüße 世界',
    'unmarked.txt': 'No preview is available for this file.',
    'binary.dat': 'No preview is available for this file.',
    'page.html': files['page.html'],
  })) {
    await open(name)
    await viewer.getByText(text, { exact: true }).waitFor()
    t.pass(name)
  }
  await open('latin.txt')
  await viewer.getByText('This file is not valid UTF-8').waitFor()
  t.is(await button(page, 'Edit').count(), 0, 'saving would replace its invalid bytes')
  await open('large.txt')
  await viewer.getByText('The file is too large to edit here.').waitFor()
  t.ok(/^xü+$/.test((await viewer.locator('pre').textContent())!), 'a character that is cut in half is left out')
  t.is(await button(page, 'Edit').count(), 0)
  await open('prices.csv')
  await viewer.getByRole('columnheader', { name: 'Price' }).waitFor()
  t.alike(await viewer.getByRole('cell').allTextContents(), ['Tea; green', '3,50', markup, '1'])
  t.alike(await complaints(page), [], 'a table')
  await open('drawing.svg')
  await viewer.getByAltText('drawing.svg').waitFor()
  await open(markup)
  await viewer.locator('pre').getByText(markup).waitFor()
  await open('read me.md')
  await viewer.getByRole('heading', { name: 'Title' }).waitFor()
  const targets = (selector: string, name: string): Promise<unknown> =>
    page.evaluate(`[...document.querySelectorAll('.markdown ${selector}')].map((e) => e.getAttribute('${name}'))`)
  t.alike(await targets('img', 'src'), ['/files/photo.jpg'])
  t.alike(await targets('a', 'href'), ['http://127.0.0.1:9/far.png', '#/notes.txt'])
  t.alike(await complaints(page), [], 'Markdown')
  await viewer.getByRole('link', { name: 'notes' }).click()
  await viewer.getByText('one', { exact: true }).waitFor()

  writeFileSync(bert.path('notes.txt'), 'one, and more than the browser has cached\n')
  await viewer.getByText('one, and more than the browser has cached').waitFor()
  t.pass('an open file follows a change on another device')

  // Saving keeps the encoding and the line endings.
  await edit('windows.txt', 'Grüße\n月\n')
  t.alike(await complaints(page), [], 'the editor')
  await page.keyboard.press('Control+s')
  await bertHas('windows.txt', utf16('\uFEFFGrüße\r\n月\r\n'))
  await edit('empty.txt', 'first')
  await button(page, 'Save').click()
  await bertHas('empty.txt', 'first')

  // Neither the Back button nor another device loses a change.
  await edit('notes.txt', 'from the page\n')
  await page.goBack()
  await page.getByText('Your changes to “notes.txt” are not saved.').waitFor()
  writeFileSync(bert.path('notes.txt'), 'from bert\n')
  await until('anna has it', () => readFileSync(anna.path('notes.txt'), 'utf8') === 'from bert\n')
  await open('notes.txt')
  await until('the draft is back', async () => (await editor.inputValue()) === 'from the page\n')
  await button(page, 'Save').click()
  await button(page, 'Save my version as a copy').click()
  await bertHas('notes (copy).txt', 'from the page\n')
  await viewer.getByText('from bert').waitFor()
  await edit('notes.txt', 'rescued\n')
  rmSync(bert.path('notes.txt'))
  await rowOf(page, 'notes.txt').waitFor({ state: 'detached' })
  await button(page, 'Save').click()
  await button(page, 'Replace the other version').click()
  await bertHas('notes.txt', 'rescued\n')

  // The name with markup in the other views.
  await viewer.getByRole('button', { name: 'Close' }).click()
  await act(page, markup, 'Details')
  await page.getByRole('heading', { name: markup }).waitFor()
  await act(page, markup, 'Share')
  await button(page, 'Create link').click()
  const link = await page.getByLabel('Address').inputValue()
  await page.keyboard.press('Escape')
  await go(page, 'Share links')
  await page.getByRole('link', { name: `/${markup}` }).click()
  await viewer.locator('pre').getByText(markup).waitFor()
  t.pass('the list of links leads to the shared file')
  t.is(await page.evaluate('window.hasRun'), undefined)
  await page.goto(link)
  await page.locator('pre').getByText(markup).waitFor()
  t.is(await page.evaluate('window.hasRun'), undefined)
  t.alike(faultsIn(problems), [], 'nothing had to be blocked by the content security policy')
})

longTest('search, uploads, copies, symlinks and many tabs', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  mkdirSync(anna.path('bills/2026'), { recursive: true })
  for (let n = 0; n < 1010; n++) writeFileSync(anna.path(`bills/2026/invoice-${n}`), '')
  writeFileSync(anna.path('plan.txt'), 'old plan')
  symlinkSync('bills/2026', anna.path('latest'))
  symlinkSync('plan.txt', anna.path('shortcut'))
  symlinkSync('nowhere', anna.path('broken'))

  await page.getByRole('searchbox').fill('invoice')
  await page.getByText('Showing the first 1,000 items').waitFor()
  await page.getByRole('searchbox').fill('invoice-1009')
  await rowOf(page, 'invoice-1009').getByText('in /bills/2026').waitFor()
  t.alike(await complaints(page), [], 'search results')
  await act(page, 'invoice-1009', 'Delete')
  await page.getByText('No files or folders match your search.').waitFor()
  await page.getByRole('searchbox').fill('')

  const source = join(anna.scratch, 'plan.txt')
  const send = async (content: string, choice: string): Promise<void> => {
    writeFileSync(source, content)
    utimesSync(source, new Date('2019-05-01'), new Date('2019-05-01'))
    await page.getByLabel('Files to upload').setInputFiles(source)
    await button(page, choice).click()
  }
  await send('unwanted', 'Cancel')
  await send('other plan', 'Keep both')
  await rowOf(page, 'plan (1).txt').waitFor()
  t.is(readFileSync(anna.path('plan.txt'), 'utf8'), 'old plan')
  await send('new plan', 'Replace')
  await until('bert has it', () => readFileSync(bert.path('plan.txt'), 'utf8') === 'new plan')
  t.alike(statSync(bert.path('plan.txt')).mtime, new Date('2019-05-01'), 'an upload keeps its date')

  await rowOf(page, 'plan.txt').click({ button: 'right' })
  t.alike(await complaints(page), [], 'a menu')
  await page.getByRole('menuitem', { name: 'Copy' }).click()
  await button(page, 'Copy here').click()
  await rowOf(page, 'plan (copy).txt').waitFor()
  await page.getByRole('searchbox').fill('plan')
  await page.getByText('3 items found').waitFor()
  await pick(page, 'plan.txt')
  await button(page, 'Select all').click()
  await button(page, 'Copy').click()
  await page.getByRole('dialog').getByRole('button', { name: 'bills' }).click()
  await button(page, 'Copy here').click()
  await page.getByText('Copied 3 items to “bills”.').waitFor()
  t.alike(readdirSync(anna.path('bills')).sort(), ['2026', 'plan (1).txt', 'plan (copy).txt', 'plan.txt'])
  await page.getByRole('searchbox').fill('')

  await rowOf(page, 'broken').locator('.name').click()
  await page.getByText('points to something that is not in the drive').waitFor()
  await rowOf(page, 'shortcut').locator('.name').click()
  await page.getByRole('dialog').getByText('new plan').waitFor()
  await page.keyboard.press('Escape')
  await rowOf(page, 'latest').locator('.name').click()
  await rowOf(page, 'invoice-0').waitFor()
  await page.goBack()
  await act(page, 'latest', 'Delete')
  await rowOf(page, 'latest').waitFor({ state: 'detached' })
  t.ok(existsSync(anna.path('bills/2026/invoice-0')), 'deleting a symlink keeps its target')

  await page.getByRole('grid').press('Home')
  for (const folder of ['bills', '2026']) {
    await page.keyboard.press('Enter')
    await page.getByRole('grid', { name: folder }).getByRole('row').first().waitFor()
  }
  await page.keyboard.press('Control+a')
  const downloading = page.waitForEvent('download')
  await button(page, 'Download').click()
  t.is((await downloading).suggestedFilename(), '2026.zip', 'the keyboard leads through folders, and selects all')
  await go(page, 'Files')

  const tabs = [page]
  while (tabs.length < 8) {
    const tab = await page.context().newPage()
    await tab.goto(page.url())
    await rowOf(tab, 'plan.txt').waitFor()
    tabs.push(tab)
  }
  writeFileSync(bert.path('news.txt'), '')
  for (const tab of tabs) await rowOf(tab, 'news.txt').waitFor()
  t.pass('eight tabs open, and all of them show a change')
  t.alike(faultsIn(problems), [])
})
