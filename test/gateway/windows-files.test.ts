/** Files that users write by hand may come from Windows, which saves text as UTF-16 or with a byte-order mark. */
import test from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { AccessFile } from '../../lib/gateway/access-file.js'
import { Shares } from '../../lib/gateway/shares.js'
import { Certificate } from '../../lib/gateway/tls.js'
import { awsCredentials } from '../../lib/store/backends/aws-credentials.js'
import { makeCli } from '../helpers/cli.js'
import { accessOf } from '../helpers/http.js'
import { makeCertificate } from '../helpers/proxies.js'
import { AWS } from '../helpers/s3.js'
import { scratchDir } from '../helpers/scratch.js'

for (const encoding of ['utf8', 'utf16le'] as const) {
  const save = (path: string, text: string) => writeFileSync(path, `\ufeff${text.replaceAll('\n', '\r\n')}`, encoding)

  test(`a TLS certificate and its key in ${encoding}`, async (t) => {
    const files = await makeCertificate(scratchDir(t))
    const fingerprint = async () => (await Certificate.open(files, {} as AccessFile, [])).fingerprint
    const expected = await fingerprint()
    for (const path of [files.cert, files.key]) save(path, readFileSync(path, 'utf8'))
    t.is(await fingerprint(), expected)
  })

  test(`an AWS profile in ${encoding}`, async (t) => {
    const HOME = scratchDir(t)
    const AWS_CONFIG_FILE = join(HOME, 'config')
    save(AWS_CONFIG_FILE, '[default]\nendpoint_url = http://127.0.0.1:1\n')
    t.is((await awsCredentials({ ...AWS, HOME, AWS_CONFIG_FILE })).endpoint, 'http://127.0.0.1:1')
  })
}

test('invalid bytes in an AWS profile matter only in the settings that dfs uses', async (t) => {
  const HOME = scratchDir(t)
  const AWS_CONFIG_FILE = join(HOME, 'config')
  const read = (text: string, encoding: BufferEncoding): ReturnType<typeof awsCredentials> => {
    writeFileSync(AWS_CONFIG_FILE, `[default]\nendpoint_url = http://127.0.0.1:1\n${text}\n`, encoding)
    return awsCredentials({ ...AWS, HOME, AWS_CONFIG_FILE })
  }
  t.is((await read('# Büro\ncli_pager = café', 'latin1')).endpoint, 'http://127.0.0.1:1')
  await t.exception(read('ca_bundle = /Büro.pem', 'latin1'), /ca_bundle of the AWS profile default is not valid UTF-8/)
  await t.exception(read('', 'utf16le'), /config is not valid UTF-8/)
})

test('the password of a share link is read as visitors type it', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.ok('mkdir', '/photos')
  await cli.serve('--http', '127.0.0.1:0')
  const share = (password: Buffer): ReturnType<typeof cli.dfs> => {
    writeFileSync(join(cli.dir, 'password'), password)
    return cli.dfs(['share', '/photos', '--password-file', 'password'])
  }
  t.ok(/the password is not valid UTF-8/.test((await share(Buffer.from('süß', 'latin1'))).stderr))
  const utf16 = (): Buffer => Buffer.from('\ufeffsüß\r\n', 'utf16le')
  for (const password of [Buffer.from('\ufeffsüß\r\n'), utf16(), utf16().swap16()]) await share(password)
  const access = await accessOf(cli.store)
  const { shares } = access.read()
  t.is(shares.length, 3)
  for (const one of shares) await t.execution(new Shares(access).unlock(one, 'süß'))
})
