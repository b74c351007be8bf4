/** Drives the web page as a user does. */
import axe from 'axe-core'
import type { Assert } from 'brittle'
import type { BrowserContextOptions, Locator, Page } from 'playwright-core'
import { browser, LAN_HOST, openPage } from './browser.js'
import { joinDrive, TestDevice } from './devices.js'
import { freePort } from './ports.js'

export const PHONE = { viewport: { width: 390, height: 800 }, hasTouch: true, isMobile: true }

/** The accessibility violations that axe-core finds on the current page, in both colour schemes. */
export async function complaints(page: Page): Promise<string[]> {
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source)
  const out: string[] = []
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' })
    // Only the contrast depends on the colour scheme.
    const options = JSON.stringify(colorScheme === 'dark' ? { runOnly: ['color-contrast', 'link-in-text-block'] } : {})
    const found = await page.evaluate<axe.AxeResults>(`axe.run(${options})`)
    out.push(
      ...found.violations.map(
        ({ id, nodes }) =>
          `${colorScheme} ${id}: ${nodes.map((node) => `${node.html} ${node.failureSummary}`).join('; ')}`,
      ),
    )
  }
  return out
}

export const rowOf = (page: Page, name: string): Locator =>
  page.getByRole('row').filter({ has: page.getByText(name, { exact: true }) })
export const pick = (page: Page, name: string): Promise<void> => rowOf(page, name).locator('.pick').click()
export const button = (page: Page, name: string): Locator => page.getByRole('button', { name, exact: true })

/** Opens a view, and waits until it has replaced the placeholder that is shown while its code loads. */
export async function go(page: Page, view: string): Promise<void> {
  const link = page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: view })
  await link.click()
  await link.and(page.locator('[aria-current=page]')).waitFor()
  await page.getByRole('main').waitFor()
}

/** Two mounted devices with history, and a browser that `dfs web` has logged in to the first. */
export async function twoWithPage(
  t: Assert,
  options: BrowserContextOptions = {},
  order?: 'raft',
): Promise<{ anna: TestDevice; bert: TestDevice; page: Page; problems: string[] }> {
  const [anna, bert] = [new TestDevice(t, 'anna', { DFS_EVICT_AFTER_MS: '1' }), new TestDevice(t, 'bert')]
  if (order) await anna.ok('create', '--order', order)
  await anna.mount()
  await anna.ok('config', 'set', 'retention', '30d')
  await joinDrive(anna, bert)
  await bert.mount()
  await anna.ok('http', 'on', `127.0.0.1:${await freePort()}`, '--allow-host', LAN_HOST)
  const url = (await anna.ok('web', '--no-open')).trim()
  const { page, problems } = await openPage(await browser(t), url, options)
  await page.getByText('This folder is empty.').waitFor()
  return { anna, bert, page, problems }
}

/** Chooses an action from the menu of a file or a device. */
export async function act(page: Page, name: string, action: string): Promise<void> {
  await button(page, `Actions for ${name}`).click()
  await page.getByRole('menuitem', { name: action, exact: true }).click()
}

/** The errors of a page, except the refused requests that the browser logs. */
export function faultsIn(problems: readonly string[]): string[] {
  return problems.filter((text) => !/status of 4\d\d|ERR_/.test(text))
}
