/** The web page lists a folder and subscribes to its changes in two requests, which can arrive in either order. */
import test from 'brittle'
import { writeFileSync } from 'node:fs'
import type { Route } from 'playwright-core'
import { rowOf, twoWithPage } from '../helpers/page.js'
import { until } from '../helpers/until.js'

test('a file that is created before the event stream opens is listed', { timeout: 120_000 }, async (t) => {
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
