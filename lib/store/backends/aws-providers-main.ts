/**
 * A program that prints the access keys which AWS's own packages find: by `credential_process`, a role, single sign-on,
 * a container's endpoint or instance metadata. It prints them as JSON (AwsKeys), or a reason on stderr.
 */
import { readProfile } from './aws-profile.js'
import { agentFor, routeOf } from './http-route.js'

try {
  const { env } = process
  const { settings, caBundle } = await readProfile(env)
  // The default chain would skip a profile that fails, hide the reason, and perhaps find another account's keys.
  const isConfigured = Object.keys(settings).some((key) => /^(role_arn|credential_process|sso_|login_)/.test(key))
  const providerWith = await (
    isConfigured
      ? import('@aws-sdk/credential-provider-ini').then(({ fromIni }) => fromIni)
      : import('@aws-sdk/credential-provider-node').then(({ defaultProvider }) => defaultProvider)
  ).catch(() => {
    throw new Error('roles and credential_process require dfs to be installed with its optional dependencies')
  })
  const route = routeOf(env, caBundle)
  const sts = new URL(env.AWS_ENDPOINT_URL_STS || env.AWS_ENDPOINT_URL || 'https://sts.amazonaws.com')
  const requestHandler = sts.protocol === 'https:' ? { httpsAgent: agentFor(sts, route) } : {}
  const provider = providerWith({ clientConfig: { requestHandler }, parentClientConfig: { requestHandler } })
  const { accessKeyId, secretAccessKey, sessionToken, expiration } = await provider()
  console.log(JSON.stringify({ accessKeyId, secretAccessKey, sessionToken, expires: expiration }))
} catch (e) {
  console.error((e as Error).message || String((e as NodeJS.ErrnoException).code))
  process.exitCode = 1
}
