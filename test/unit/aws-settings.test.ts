/** A back end connects wherever the `aws` command does. Every server that it may contact is a mock on loopback. */
import test, { type Assert } from 'brittle'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { AccessKeys, awsCredentials } from '../../lib/store/backends/aws-credentials.js'
import { faultOf } from '../../lib/store/backends/backend.js'
import { tryBackend } from '../../lib/store/backends/probe.js'
import { module as s3 } from '../../lib/store/backends/s3.js'
import { listening, Provider, s3Error } from '../helpers/provider.js'
import { makeCertificate } from '../helpers/proxies.js'
import { AWS } from '../helpers/s3.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

// Keeps the stamp for credential_process out of the home folder.
process.env.XDG_STATE_HOME = join(tmpdir(), 'state')

const { signal } = new AbortController()
const inAnHour = () => new Date(Date.now() + 3_600_000).toISOString()

/** The environment of a user with this ~/.aws/config. */
function userWith(t: Assert, config: string, more: NodeJS.ProcessEnv = {}): NodeJS.ProcessEnv & { HOME: string } {
  const home = scratchDir(t)
  mkdirSync(join(home, '.aws'))
  writeFileSync(join(home, '.aws/config'), config)
  return { HOME: home, PATH: process.env.PATH, ...more }
}

async function opened(t: Assert, address: string, environment: NodeJS.ProcessEnv) {
  const backend = await s3.open(new URL(address), await awsCredentials(environment))
  t.teardown(() => backend.close?.())
  return { ask: () => backend.remove('aa/01', signal).then(() => 'done', faultOf) }
}

test('the endpoint comes from the address, the environment or the profile, in this order', async (t) => {
  const config =
    '[profile nas]\nendpoint_url = http://127.0.0.1:1\n[profile one]\nendpoint_url = http://127.0.0.1:1\nservices = own\n' +
    '[services own]\nsts =\n  endpoint_url = http://127.0.0.1:9\ns3 =\n  endpoint_url = http://127.0.0.1:2\n'
  const endpointWith = async (more: NodeJS.ProcessEnv) =>
    (await awsCredentials(userWith(t, config, { ...AWS, ...more }))).endpoint
  const variable = { AWS_PROFILE: 'one', AWS_ENDPOINT_URL: 'http://127.0.0.1:3' }
  t.is(await endpointWith({}), undefined)
  t.is(await endpointWith({ AWS_PROFILE: 'nas' }), 'http://127.0.0.1:1')
  t.is(await endpointWith({ AWS_PROFILE: 'one' }), 'http://127.0.0.1:2')
  t.is(await endpointWith(variable), 'http://127.0.0.1:3')
  t.is(await endpointWith({ ...variable, AWS_ENDPOINT_URL_S3: 'http://127.0.0.1:4' }), 'http://127.0.0.1:4')
  t.is(await endpointWith({ ...variable, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'true' }), undefined)
  const provider = await Provider.start(t)
  t.is(await (await opened(t, provider.address, userWith(t, config, { ...AWS, ...variable }))).ask(), 'done')
})

test('an HTTP proxy is used unless the host is exempt; the bucket may be in the host name', async (t) => {
  const [proxy, provider] = [await Provider.start(t), await Provider.start(t)]
  const user = userWith(t, '[default]\ns3 =\n  addressing_style = virtual\n', { ...AWS, http_proxy: proxy.url })
  await tryBackend('s3://drive/one?endpoint=http://nas.invalid:9000', await awsCredentials(user))
  t.ok(
    proxy.requests.every(({ url }) => url!.startsWith('http://drive.nas.invalid:9000/one/')),
    proxy.requests[0].url,
  )
  await tryBackend(provider.address, await awsCredentials({ ...user, NO_PROXY: 'other.invalid, 127.0.0.1' }))
  t.is(provider.count('PUT'), 1)
})

test('a private authority is trusted, also through HTTPS_PROXY, and no redirect leaves HTTPS', async (t) => {
  const { cert, key } = await makeCertificate(scratchDir(t))
  const provider = await Provider.start(t, { cert: readFileSync(cert), key: readFileSync(key) })
  const outcomeWith = async (config: string, more: NodeJS.ProcessEnv) =>
    (await opened(t, provider.address, userWith(t, config, { ...AWS, ...more }))).ask()
  t.is(await outcomeWith('', {}), 'temporary')
  t.is(await outcomeWith('', { AWS_CA_BUNDLE: cert }), 'done')
  t.is(await outcomeWith('', { NODE_EXTRA_CA_CERTS: cert }), 'done')
  t.is(await outcomeWith(`[default]\nca_bundle = ${cert}\n`, {}), 'done')
  t.is(await outcomeWith('', { AWS_CA_BUNDLE: `${cert}.none` }), 'refused')

  const proxy = await listening(t, (_, response) => response.writeHead(400).end())
  const tunnels: string[] = []
  proxy.server.on('connect', ({ url }, near) => {
    tunnels.push(url!)
    const far = connect(Number(new URL(provider.url).port), '127.0.0.1', () => near.write('HTTP/1.1 200 OK\r\n\r\n'))
    for (const socket of [near, far]) socket.on('error', () => {})
    near.pipe(far).pipe(near)
  })
  await tryBackend(
    provider.address,
    await awsCredentials(userWith(t, '', { ...AWS, AWS_CA_BUNDLE: cert, HTTPS_PROXY: proxy.url })),
  )
  t.alike(tunnels, [new URL(provider.url).host])

  const plain = await Provider.start(t)
  provider.behaviour = (_, { url }) => s3Error(307, 'TemporaryRedirect', { location: plain.url + url })
  t.is(await outcomeWith('', { AWS_CA_BUNDLE: cert }), 'refused')
  t.is(plain.requests.length, 0)
})

test('keys that the provider refuses are read from the profile again', async (t) => {
  const provider = await Provider.start(t)
  provider.behaviour = (usual) => (provider.lastKey === 'old' ? s3Error(400, 'ExpiredToken') : usual())
  const profile = (id: string) => `[default]\naws_access_key_id = ${id}\naws_secret_access_key = secret\n`
  const user = userWith(t, profile('old'))
  const [early, late] = [await opened(t, provider.address, user), await opened(t, provider.address, user)]
  t.is(await early.ask(), 'denied')
  writeFileSync(join(user.HOME, '.aws/config'), profile('new'))
  t.alike(await Promise.all([late.ask(), late.ask()]), ['done', 'done'])
})

test('credential_process gives keys, and new ones before they expire; its failure is told', async (t) => {
  const provider = await Provider.start(t)
  const file = join(scratchDir(t), 'keys.json')
  const prints = (AccessKeyId: string, Expiration: string) =>
    writeFileSync(file, JSON.stringify({ Version: 1, AccessKeyId, SecretAccessKey: 's', Expiration }))
  const user = userWith(t, `[default]\ncredential_process = cat ${file}\n`)
  await t.exception(awsCredentials(user), /keys\.json/)
  prints('first', new Date(Date.now() + 200_000).toISOString())
  const { ask } = await opened(t, provider.address, user)
  prints('second', inAnHour())
  t.is(await ask(), 'done')
  t.is(provider.lastKey, 'second')
})

test("the saved settings of somebody else's store run no credential_process", async (t) => {
  const trace = join(scratchDir(t), 'ran')
  const environment = JSON.stringify(userWith(t, `[default]\ncredential_process = touch ${trace}\n`))
  for (const stamp of ['', 'that of another user']) {
    const keys = new AccessKeys({ accessKeyId: 'old', secretAccessKey: 's', environment, stamp })
    await t.exception(keys.replace(await keys.current()), /only for the user who has chosen it/)
  }
  t.absent(existsSync(trace))
})

test('a role is assumed', async (t) => {
  const sts = await Provider.start(t)
  const keys = `<AccessKeyId>role</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>token</SessionToken><Expiration>${inAnHour()}</Expiration>`
  sts.behaviour = () => ({
    status: 200,
    body: `<AssumeRoleResponse><AssumeRoleResult><Credentials>${keys}</Credentials></AssumeRoleResult></AssumeRoleResponse>`,
  })
  const config =
    '[profile work]\nrole_arn = arn:aws:iam::123456789012:role/dfs\nsource_profile = me\n[profile me]\naws_access_key_id = me\naws_secret_access_key = s\n'
  const found = await awsCredentials(userWith(t, config, { AWS_PROFILE: 'work', AWS_ENDPOINT_URL_STS: sts.url }))
  t.alike([sts.lastKey, found.accessKeyId, found.sessionToken], ['me', 'role', 'token'])
})

test('instance metadata is asked only when that is turned on', async (t) => {
  const metadata = await Provider.start(t)
  const keys = JSON.stringify({ AccessKeyId: 'instance', SecretAccessKey: 's', Token: 'token', Expiration: inAnHour() })
  metadata.behaviour = (_, { url }) => ({ status: 200, body: url!.endsWith('/dfs') ? keys : 'dfs' })
  const user = userWith(t, '', { AWS_EC2_METADATA_SERVICE_ENDPOINT: metadata.url })
  t.is(await codeOf(() => awsCredentials(user)), 'USAGE')
  t.is(metadata.requests.length, 0)
  t.is((await awsCredentials({ ...user, AWS_EC2_METADATA_DISABLED: 'false' })).accessKeyId, 'instance')
})
