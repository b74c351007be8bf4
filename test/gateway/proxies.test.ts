/** The three servers behind real proxies, configured as in docs/reference/proxy.md or left at their defaults. */
import test, { type Assert } from 'brittle'
import { randomBytes, X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from '../../lib/client/connect.js'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { serveS3 } from '../../lib/gateway/s3/server.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { browser, openPage } from '../helpers/browser.js'
import { httpNode, namesIn } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'
import { caddy, makeCertificate, nginx } from '../helpers/proxies.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { keysFor, presigned } from '../helpers/s3-gateway.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const LARGE = randomBytes(3 << 20)

/** Starts the servers with the public URLs from the manual. `local` adapts a proxy configuration to these servers. */
async function servers(t: Assert) {
  const port = await freePort()
  const origin = `https://localhost:${port}`
  const node = await httpNode(t, [], { publicUrl: `${origin}/drive` })
  const { drive, access } = node
  const options = {
    host: { drive, status: () => drive.status() },
    access,
    address: '127.0.0.1:0',
    onFault: (_: string, error: unknown) => node.faults.push(error),
  }
  const [s3, dav] = [
    await serveS3({ ...options, publicUrl: origin }),
    await serveWebDav({ ...options, publicUrl: `${origin}/dav` }),
  ]
  t.teardown(() => Promise.all([s3.close(), dav.close()]), { order: 1, force: true })
  const dir = scratchDir(t)
  const { cert, key } = await makeCertificate(dir)
  const local = (config: string): string =>
    config
      .replaceAll('127.0.0.1:4000', node.server.address)
      .replaceAll('127.0.0.1:4001', s3.address)
      .replaceAll('127.0.0.1:4002', dav.address)
      .replace('listen 443', `listen 127.0.0.1:${port}`)
      .replace(/\S+fullchain\.pem/, cert)
      .replace(/\S+privkey\.pem/, key)
  const { secret } = createToken(access, { mayWrite: true })
  const curl = (...args: string[]): Promise<string> => must('curl', ['-sS', '--cacert', cert, ...args], { cwd: dir })
  writeFileSync(join(dir, 'large'), LARGE)
  return { node, port, origin, dir, cert, key, local, secret, curl }
}

function manual(language: string): string {
  return readFileSync(join(REPOSITORY, 'docs/reference/proxy.md'), 'utf8')
    .split(`\`\`\`${language}\n`)[1]
    .split('```')[0]
}

for (const proxy of ['nginx', 'Caddy']) {
  test(`behind ${proxy}, set up as the manual says`, async (t) => {
    const { node, port, origin, cert, key, local, secret, curl } = await servers(t)
    if (proxy === 'nginx') await nginx(t, port, local(manual('nginx')))
    // Both sites have to share one host name in this test.
    else
      await caddy(
        t,
        port,
        local(manual('caddyfile'))
          .replace('}\n\ns3.nas.example {\n', '')
          .replace('nas.example {', `${origin} {\ntls ${cert} ${key}`),
      )
    const status = (...args: string[]) => curl('-o', '/dev/null', '-w', '%{http_code}', ...args)
    const token = ['-u', `any:${secret}`]
    await node.drive.mkdir('/dav')
    t.alike([await status(`${origin}/drive/files/`), await status('-X', 'PROPFIND', `${origin}/dav/`)], ['401', '401'])

    const { url } = JSON.parse(await curl(...token, '-F', 'file=@large', `${origin}/drive/upload`)) as { url: string }
    t.is(url, `${origin}/drive/files/large`)
    t.is(await status(...token, '-X', 'MOVE', '-H', `Destination: ${origin}/drive/files/a%20b`, url), '201')
    t.is(
      await status(...token, '-X', 'MOVE', '-H', `Destination: ${origin}/dav/dav/%C3%A4%25`, `${origin}/dav/a%20b`),
      '201',
    )
    t.ok((await readFile(node.drive, '/dav/ä%')).equals(LARGE))
    t.ok(
      (await curl(...token, '-X', 'PROPFIND', '-H', 'Depth: 1', `${origin}/dav/dav/`)).includes('>/dav/dav/%C3%A4%25<'),
    )
    await node.drive.mkdir('/bucket')
    t.is(
      await status('-T', 'large', presigned('PUT', origin, '/bucket/a%20b', keysFor(node.access, { mayWrite: true }))),
      '200',
    )

    const fingerprint = new X509Certificate(readFileSync(cert)).fingerprint256
    const far = await connect(`${origin}/drive`, { token: secret, fingerprint })
    t.ok((await readFile(far, '/bucket/a b').finally(() => far.close())).equals(LARGE))
    t.alike(node.faults, [])
  })
}

test('behind nginx as it comes, which removes the path: WebDAV, and the page with a token for a folder', async (t) => {
  const { node, port, origin, dir, local, secret, curl } = await servers(t)
  await nginx(
    t,
    port,
    local(`server { listen 443 ssl; ssl_certificate /fullchain.pem; ssl_certificate_key /privkey.pem;
    location /drive/ { proxy_pass http://127.0.0.1:4000/; } location /dav/ { proxy_pass http://127.0.0.1:4002/; } }`),
  )
  const folder = '/people/ä #1'
  await node.drive.mkdir(folder, { recursive: true })
  await writeFile(node.drive, '/old', 'x')
  await curl('-f', '-u', `any:${secret}`, '-X', 'MOVE', '-H', `Destination: ${origin}/dav/new`, `${origin}/dav/old`)
  t.alike(await namesIn(node), ['new', 'people'])

  const guest = createToken(node.access, { mayWrite: true, folder }).secret
  const { page, problems } = await openPage(await browser(t), `${origin}/drive/#login=${guest}`, {
    ignoreHTTPSErrors: true,
  })
  const row = (name: string) => page.getByRole('row').filter({ has: page.getByText(name, { exact: true }) })
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  await page.getByText('This folder is empty.').waitFor()
  t.alike(
    (await page.context().cookies()).map(({ secure, path }) => [secure, path]),
    [[true, '/drive']],
  )
  await writeFile(node.drive, `${folder}/live`, 'text of live')
  await row('live').waitFor()
  await page.getByLabel('Files to upload').setInputFiles(join(dir, 'large'))
  await row('large').waitFor()
  t.ok((await readFile(node.drive, `${folder}/large`)).equals(LARGE), 'an upload past the limit of nginx')

  await row('live').locator('.pick').click()
  await button('Rename').click()
  await page.getByLabel('New name').fill('note.txt')
  await page.getByRole('dialog').getByRole('button', { name: 'Rename' }).click()
  await row('note.txt').locator('.pick').click()
  await button('Share').click()
  await button('Create link').click()
  const link = await page.getByLabel('Address').inputValue()
  await page.keyboard.press('Escape')
  await row('large').locator('.pick').click()
  const [download] = await Promise.all([page.waitForEvent('download'), button('Download').click()])
  t.ok(readFileSync(await download.path()).includes('text of live'), 'an archive')
  await row('note.txt').locator('.pick').click()
  await button('Delete').click()
  await page
    .getByRole('dialog')
    .getByRole('button', { name: /^Delete/ })
    .click()
  await until('the file is deleted', async () => (await namesIn(node, folder)).join() === 'note.txt')
  await page.goto(link)
  await page.getByText('text of live').waitFor()
  t.alike(
    problems.filter((text) => !text.includes('/uploads/')),
    [],
  )
})
