/** Debian's chromium, driven by playwright-core. */
import type { Assert } from 'brittle'
import { spawnSync } from 'node:child_process'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import { MissingProgram } from './programs.js'

export const LAN_HOST = 'nas.test'

/** Turns off Chromium's background connections, which would fail in bulk on a closed network. */
const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  // Unlike localhost, this name is not a secure context, so the page behaves as it does on a LAN.
  `--host-resolver-rules=MAP ${LAN_HOST} 127.0.0.1`,
  '--no-proxy-server',
]

function chromiumPath(): string {
  const path =
    process.env.CHROMIUM ??
    spawnSync('sh', ['-c', 'command -v chromium || command -v chromium-browser || command -v google-chrome'], {
      encoding: 'utf8',
    }).stdout.trim()
  if (!path) throw new MissingProgram(['chromium'])
  return path
}

export async function browser(t: Pick<Assert, 'teardown'>): Promise<Browser> {
  const opened = await chromium.launch({ executablePath: chromiumPath(), args: FLAGS })
  t.teardown(() => opened.close(), { order: 0 })
  return opened
}

/** Returns the text of a page. Unlike `chromium --dump-dom`, it lets the browser save its profile before it exits. */
export async function visit(profile: string, url: string): Promise<string> {
  const context = await chromium.launchPersistentContext(profile, { executablePath: chromiumPath(), args: FLAGS })
  try {
    const page = await context.newPage()
    await page.goto(url)
    return await page.innerText('body')
  } finally {
    await context.close()
  }
}

/** `problems` collects the page's console errors and uncaught exceptions. */
export async function openPage(
  opened: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<{ page: Page; problems: string[] }> {
  const context = await opened.newContext({ viewport: { width: 1440, height: 900 }, locale: 'en-GB', ...options })
  const page = await context.newPage()
  const problems: string[] = []
  page.on('pageerror', (error) => problems.push(error.message))
  page.on('console', (message) => {
    if (message.type() === 'error') problems.push(`${message.text()} ${message.location().url}`)
  })
  await page.goto(url)
  return { page, problems }
}
