/** On a busy machine, keys can reach a field of the web page before the browser has painted it. */
import test from 'brittle'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { act, button, rowOf, twoWithPage } from '../helpers/page.js'

/** Types wherever the page has put the focus, as soon as an element that matches the selector appears. */
async function typeOnArrival(page: Page, selector: string, text: string): Promise<void> {
  await page.evaluate(`new MutationObserver((_, observer) => {
    const field = document.querySelector(${JSON.stringify(selector)})
    if (!field) return
    observer.disconnect()
    document.execCommand('insertText', false, ${JSON.stringify(text)})
  }).observe(document.body, { childList: true, subtree: true })`)
}

test('a field is ready for typing as soon as it appears', async (t) => {
  const { anna, page } = await twoWithPage(t)
  writeFileSync(anna.path('notes.txt'), 'old text\n')

  await rowOf(page, 'notes.txt').locator('.name').click()
  await typeOnArrival(page, '.editor textarea', 'new and ')
  await button(page, 'Edit').click()
  await button(page, 'Save').click()
  await button(page, 'Done').click()
  t.is(readFileSync(anna.path('notes.txt'), 'utf8'), 'new and old text\n', 'the editor saves what was typed')
  await page.locator('.viewer').getByRole('button', { name: 'Close' }).click()

  await typeOnArrival(page, 'dialog form input', 'plan')
  await act(page, 'notes.txt', 'Rename')
  await page.getByRole('dialog').getByRole('button', { name: 'Rename' }).click()
  await rowOf(page, 'notes.txt').waitFor({ state: 'detached' })
  t.alike(readdirSync(anna.path('')), ['plan.txt'], 'typing replaces the name and keeps its extension')
})
