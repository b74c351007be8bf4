/** The web page keeps the listing of a folder up to date. */
import test from 'brittle'
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import type { Route } from 'playwright-core'
import { rowOf, twoWithPage } from '../helpers/page.js'
import { until } from '../helpers/until.js'

test('a file that is created before the event stream opens is listed', async (t) => {
  const { anna, page } = await twoWithPage(t)
  const held: Route[] = []
  await page.route('**/changes?*', (route) => void held.push(route))
  await page.reload()
  await page.getByText('This folder is empty.').waitFor()
  await until('the page asks for changes', () => held.length > 0)

  writeFileSync(anna.path('early.txt'), 'text')
  await anna.ok('sync', '--wait')
  for (const route of held) await route.continue()
  await rowOf(page, 'early.txt').waitFor()
  t.is(await page.getByText('This folder is empty.').count(), 0)
})

test('the page follows a folder that is replaced by another of the same name', async (t) => {
  const { anna, bert, page } = await twoWithPage(t)
  const build = (name: string) => {
    mkdirSync(bert.path('site/out'), { recursive: true })
    writeFileSync(bert.path('site/out', name), 'text')
  }
  build('first.txt')
  await page.getByRole('link', { name: 'site', exact: true }).click()
  const streaming = page.waitForResponse((response) => {
    const { pathname, searchParams } = new URL(response.url())
    return pathname === '/changes' && atob(searchParams.get('pathBase64') ?? '').endsWith('out')
  })
  await page.getByRole('link', { name: 'out', exact: true }).click()
  await streaming
  await rowOf(page, 'first.txt').waitFor()

  renameSync(bert.path('site'), bert.path('former site'))
  build('second.txt')
  await rowOf(page, 'second.txt').waitFor()
  t.is(await rowOf(page, 'first.txt').count(), 0, 'after its parent was renamed')

  rmSync(bert.path('site/out'), { recursive: true })
  build('third.txt')
  await rowOf(page, 'third.txt').waitFor()
  writeFileSync(anna.path('site/out/fourth.txt'), 'text')
  await rowOf(page, 'fourth.txt').waitFor()
  t.is(await rowOf(page, 'second.txt').count(), 0, 'after it was deleted')
})
