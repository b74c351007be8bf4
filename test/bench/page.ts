/** npm run bench -- page: measures the first screen of a folder of photos in a browser. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type { Page } from 'playwright-core'
import { browser, openPage } from '../helpers/browser.js'
import { Member } from '../helpers/member.js'
import { landscape } from '../helpers/photos.js'
import { freePort } from '../helpers/ports.js'
import { sleep } from '../helpers/run.js'
import { runAlone } from '../soak/fleet.js'
import { accessOf, writerOf } from '../helpers/http.js'

const HELP = `npm run bench -- page [OPTION...]
  --photos N  the number of photos in the folder (300)
  --from DIR  repeat the JPEG files of this folder, instead of generated pictures
  --rounds N  each with new photos and a new browser profile (3)`
/** Twelve megapixels. The noise brings a file to about 2.5 MB. */
const PHOTO = { width: 4000, height: 3000, grain: 10 }
const MOTIFS = 10
const SCREEN_TILES = 28
/** Lets the daemon and the disk finish writing the photos. */
const SETTLE_MS = 15_000
/** Resolves to the time since the navigation began, and the number of visible tiles, once all of them have loaded. */
const COMPLETE = `new Promise((resolve) => {
  const look = () => {
    const visible = [...document.querySelectorAll('.tile img')].filter((i) => i.getBoundingClientRect().top < innerHeight)
    if (visible.length > 0 && visible.every((i) => i.complete && i.naturalWidth > 0)) resolve([performance.now(), visible.length])
    else setTimeout(look, 25)
  }
  look()
})`

const { values } = parseArgs({
  options: {
    photos: { type: 'string', default: '300' },
    from: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(HELP)
  process.exit(0)
}

/** Loads the page from scratch. The bytes include the page itself, and the thumbnails that it loads in advance. */
async function measure(page: Page, url: string): Promise<string> {
  await page.goto('about:blank')
  const network = await page.context().newCDPSession(page)
  let bytes = 0
  network.on('Network.loadingFinished', ({ encodedDataLength }) => (bytes += encodedDataLength))
  await network.send('Network.enable')
  await page.goto(url, { waitUntil: 'commit' })
  const [ms, tiles] = await page.evaluate<[number, number]>(COMPLETE)
  await sleep(2000)
  await network.detach()
  return `${tiles} tiles in ${(ms / 1000).toFixed(2)} s, ${Math.round(bytes / 1000)} kB`
}

/** The time that the server alone takes for the last thumbnails of a folder, over as many connections as a browser has. */
async function withoutBrowser(folderUrl: string, headers: Record<string, string>): Promise<string> {
  const urls = Array.from(
    { length: SCREEN_TILES },
    (_, i) => `${folderUrl}/IMG_${Number(values.photos) - 1 - i}.jpg?thumbnail=small`,
  )
  const startMs = performance.now()
  const work = async (): Promise<void> => {
    for (let url = urls.pop(); url; url = urls.pop()) {
      const answer = await fetch(url, { headers })
      if (!answer.ok) throw new Error(await answer.text())
      await answer.arrayBuffer()
    }
  }
  await Promise.all(Array.from({ length: 6 }, work))
  return `${SCREEN_TILES} thumbnails in ${((performance.now() - startMs) / 1000).toFixed(2)} s`
}

async function motifs(dir: string | undefined): Promise<Buffer[]> {
  if (dir === undefined) return Promise.all(Array.from({ length: MOTIFS }, (_, i) => landscape(i * 7919, PHOTO)))
  return readdirSync(dir)
    .filter((name) => /\.jpe?g$/i.test(name))
    .map((name) => readFileSync(join(dir, name)))
}

runAlone(join(tmpdir(), 'dfs-page-'), async (parent) => {
  const photos = await motifs(values.from)
  console.log(`${values.photos} photos of ${(Buffer.concat(photos).length / photos.length / 1e6).toFixed(1)} MB`)
  const device = new Member('a', parent, { port: await freePort() })
  await device.mount()
  const origin = `http://127.0.0.1:${await freePort()}`
  const opened = await browser({ teardown: () => {} })
  try {
    for (let round = 0; round < Number(values.rounds); round++) {
      const folder = join(device.dir, `album-${round}`)
      mkdirSync(folder)
      // Bytes after the end of the picture give each file a different content, and so its own thumbnail.
      for (let n = 0; n < Number(values.photos); n++)
        writeFileSync(
          join(folder, `IMG_${n}.jpg`),
          Buffer.concat([photos[n % photos.length], Buffer.from(`${round} ${n}`)]),
        )
      await device.dfs('sync')
      await sleep(SETTLE_MS)
      // A new server has no running renderers.
      await device.dfs('http', 'on', new URL(origin).host)
      console.log(
        `without a browser: ${await withoutBrowser(`${origin}/files/album-${round}`, writerOf(await accessOf(device.store)))}`,
      )
      await device.dfs('http', 'off')
      await device.dfs('http', 'on', new URL(origin).host)
      const { page } = await openPage(
        opened,
        (await device.dfs('web', '--no-open')).trim().replace('localhost', '127.0.0.1'),
      )
      await page.waitForURL(({ hash }) => !hash.includes('login'))
      await page.goto(`${origin}/openapi.json`)
      await page.evaluate(`localStorage.setItem('view', 'grid')`)
      const url = `${origin}/#/album-${round}`
      console.log(`first visit: ${await measure(page, url)}; second visit: ${await measure(page, url)}`)
      await page.context().close()
      await device.dfs('http', 'off')
    }
  } finally {
    await opened.close()
  }
})
