/** Photos and share links in a real browser, on a desktop and on a phone. */
import test from 'brittle'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Locator, Page } from 'playwright-core'
import { LAN_HOST, openPage } from '../helpers/browser.js'
import { act, button, complaints, faultsIn, go, PHONE, rowOf, twoWithPage } from '../helpers/page.js'
import { landscape, redAndBlue } from '../helpers/photos.js'
import { until } from '../helpers/until.js'

const PHOTOS = 80

const tileOf = (page: Page, name: string): Locator =>
  page.locator('.tile', { has: page.getByTitle(name, { exact: true }) })

/** The size of a picture once it has loaded. */
const sizeOf = (image: Locator): Promise<string> =>
  until('the picture has loaded', () =>
    image.evaluate((img: { naturalWidth: number; naturalHeight: number }) =>
      img.naturalWidth > 0 ? `${img.naturalWidth}x${img.naturalHeight}` : undefined,
    ),
  )

async function swipe(page: Page, dx: number, dy = 0): Promise<void> {
  const input = await page.context().newCDPSession(page)
  for (const step of [0, 0.5, 1]) {
    const touchPoints = [{ x: 195 + dx * step, y: 400 + dy * step }]
    await input.send('Input.dispatchTouchEvent', { type: step === 0 ? 'touchStart' : 'touchMove', touchPoints })
  }
  await input.send('Input.dispatchTouchEvent', { type: 'touchEnd', touchPoints: [] })
}

test('an album is browsed through thumbnails, shared, and added to', async (t) => {
  const { anna, bert, page, problems } = await twoWithPage(t)
  const photo = await landscape(1, { width: 1600, height: 1200, grain: 20 })
  const longName = 'A very long name that cannot fit on the screen of any phone, part 07.txt'
  mkdirSync(bert.path('album'))
  for (let n = 1; n <= PHOTOS; n++) writeFileSync(bert.path(`album/${n}.jpg`), photo)
  writeFileSync(bert.path('album/0 broken.jpg'), 'not a photo')
  writeFileSync(bert.path('album', longName), '')
  utimesSync(bert.path('album', longName), new Date('2019-05-01T12:00'), new Date('2019-05-01T12:00'))
  await bert.ok('sync', '--wait')

  // The viewer, and the grid as which a folder of photos opens.
  const requested: string[] = []
  page.on('request', (request) => requested.push(request.url()))
  await rowOf(page, 'album').getByText('album').click()
  t.is(await sizeOf(tileOf(page, '1.jpg').locator('img')), '320x320')
  await tileOf(page, '0 broken.jpg').locator('.icon-image').waitFor()
  t.alike(await complaints(page), [], 'the grid')
  t.ok(
    requested.filter((url) => url.includes('thumbnail=small')).length < PHOTOS * 0.6,
    'only the first screen is loaded',
  )
  writeFileSync(bert.path('album/3.jpg'), await redAndBlue({ width: 100, height: 200, orientation: 6 }))
  await until(
    'the tile shows the new content',
    async () => (await sizeOf(tileOf(page, '3.jpg').locator('img'))) === '200x100',
  )
  await tileOf(page, '5.jpg').click()
  t.is(await sizeOf(page.getByAltText('5.jpg')), '1600x1200')
  await page.keyboard.press('ArrowRight')
  await page.getByAltText('6.jpg').waitFor()
  t.alike(await complaints(page), [], 'the viewer')
  t.alike(
    requested.filter((url) => url.includes('.jpg') && !url.includes('thumbnail=')),
    [],
    'no original was downloaded',
  )
  await page.reload()
  await page.getByAltText('6.jpg').waitFor()
  await page.goBack()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  t.ok(page.url().endsWith('#/album'), 'Back closes the picture, and stays in the folder')

  // The page on a phone, over plain HTTP.
  const token = (await anna.ok('token', 'create', '--write')).trim()
  const origin = new URL(page.url()).origin.replace('localhost', LAN_HOST)
  const phone = await openPage(page.context().browser()!, `${origin}/#login=${token}`, PHONE)
  t.is(await phone.page.evaluate('isSecureContext'), false)
  await rowOf(phone.page, 'album').getByText('album').tap()
  await tileOf(phone.page, '1.jpg').waitFor()
  await button(phone.page, 'Show as list').tap()
  await button(phone.page, 'Sort').tap()
  t.alike(await complaints(phone.page), [], 'a menu on a phone')
  await phone.page.getByRole('menuitem', { name: 'Oldest first' }).tap()
  const oldest = phone.page.getByRole('row').first()
  await oldest.getByText('1 May 2019').waitFor()
  const end = (await oldest.locator('[data-text="t 07.txt"]').boundingBox())!
  t.ok(end.x + end.width < 390, 'a long name keeps its end')
  t.alike(await complaints(phone.page), [], 'a list on a phone')
  const cdp = await phone.page.context().newCDPSession(phone.page)
  const { url, data, errors } = await cdp.send('Page.getAppManifest')
  const manifest = JSON.parse(data!) as { start_url: string; icons: { src: string }[] }
  t.alike([errors, new URL(manifest.start_url, url).href], [[], `${origin}/`], 'it can be added to the home screen')
  const icon = await page.request.get(new URL(`/page/${manifest.icons[0].src}`, page.url()).href)
  t.is(icon.headers()['content-type'], 'image/png')
  await phone.page.goBack()
  await act(phone.page, 'album', 'Share')
  await button(phone.page, 'Create link').tap()
  await button(phone.page, 'Copy').tap()
  await phone.page.getByText('Copied.').waitFor()
  const link = await phone.page.getByLabel('Address', { exact: true }).inputValue()
  await button(phone.page, 'Close').tap()
  await rowOf(phone.page, 'album').getByText('shared by a link').waitFor()
  await phone.page.getByRole('searchbox').press('Control+v')
  t.is(await phone.page.getByRole('searchbox').inputValue(), link, 'the link was copied')

  // A visitor of the album.
  const guest = await openPage(page.context().browser()!, link, PHONE)
  t.is(await sizeOf(tileOf(guest.page, '1.jpg').locator('img')), '320x320')
  t.alike(await complaints(guest.page), [], 'a shared album')
  await tileOf(guest.page, '4.jpg').tap()
  await guest.page.getByAltText('4.jpg').waitFor()
  await swipe(guest.page, -150)
  await guest.page.getByAltText('5.jpg').waitFor()
  await swipe(guest.page, -60, 200)
  await swipe(guest.page, 190)
  await guest.page.getByAltText('4.jpg').waitFor()
  await guest.page.goBack()
  for (const name of ['2.jpg', '4.jpg']) await tileOf(guest.page, name).locator('.pick').tap()
  const downloading = guest.page.waitForEvent('download')
  await button(guest.page, 'Download').tap()
  const names = execFileSync('python3', ['-m', 'zipfile', '-l', await (await downloading).path()], { encoding: 'utf8' })
  t.alike(names.match(/\S+\.jpg/g), ['2.jpg', '4.jpg'])

  // A visitor who adds photos.
  await go(page, 'Files')
  await button(page, 'Show as pictures').click()
  await tileOf(page, 'album').waitFor()
  await button(page, 'Show as list').click()
  await act(page, 'album', 'Share')
  await page.getByLabel('Upload files').check()
  await page.getByLabel('Total size').selectOption({ index: 0 })
  t.alike(await complaints(page), [], 'the dialog for an upload link')
  await button(page, 'Create link').click()
  await guest.page.goto(await page.getByLabel('Address', { exact: true }).inputValue())
  await guest.page.getByText(/100\sMiB left/).waitFor()
  const sent = join(anna.scratch, '1.jpg')
  writeFileSync(sent, 'from a guest')
  utimesSync(sent, new Date('2020-02-02'), new Date('2020-02-02'))
  await guest.page.getByLabel('Files to upload').setInputFiles(sent)
  await guest.page.getByText('Uploaded 1 file').waitFor()
  t.alike(await complaints(guest.page), [], 'an upload link')
  t.absent(/album|\(1\)|2\.jpg/.test(await guest.page.content()), 'the visitor learns no name')
  await until('bert has it', () => readFileSync(bert.path('album/1 (1).jpg'), 'utf8') === 'from a guest')
  t.alike(statSync(anna.path('album/1 (1).jpg')).mtime, new Date('2020-02-02'))
  t.ok(readFileSync(bert.path('album/1.jpg')).equals(photo))
  // Chromium notes that it ignores this header over plain HTTP.
  const faults = faultsIn([...problems, ...phone.problems, ...guest.problems])
  t.alike(
    faults.filter((text) => !text.includes('Cross-Origin-Opener-Policy')),
    [],
  )
})
