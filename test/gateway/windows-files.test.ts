/** Files that users write by hand may come from Windows, which saves text as UTF-16 or with a byte-order mark. */
import test from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { AccessFile } from '../../lib/gateway/access-file.js'
import { Certificate } from '../../lib/gateway/tls.js'
import { awsCredentials } from '../../lib/store/backends/aws-credentials.js'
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
