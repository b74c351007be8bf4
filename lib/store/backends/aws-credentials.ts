/**
 * Finds access keys the way the `aws` command does, and renews them.
 *
 * The daemon's environment differs from that of the command that chose the back end. So the credentials that the store
 * seals include the relevant variables, and renewal uses these to look for keys again.
 */
import { fileURLToPath } from 'node:url'
import { fail } from '../../errors.js'
import { settingPath } from '../../util/in-drive.js'
import { orElse } from '../../util/processes.js'
import { programFolder } from '../../util/program-folder.js'
import { isMisread, NOT_UTF8 } from '../../util/text.js'
import { mayRunProgram, readProfile, type AwsProfile } from './aws-profile.js'
import { BackendError, type Credentials } from './backend.js'
import { routeOf } from './http-route.js'
import { isUserStamp, userStamp } from './user-stamp.js'
import { outputOf, type ProgramFailure } from '../../util/start-program.js'

/** `expires`: an ISO date. */
export interface AwsKeys {
  accessKeyId: string
  secretAccessKey: string
  sessionToken?: string
  expires?: string
}

const KEPT_VARIABLES = /^(AWS_\w+|HOME|PATH|NODE_EXTRA_CA_CERTS|(https?|no)_proxy|(HTTPS?|NO)_PROXY)$/
const PATH_VARIABLES = /^(AWS_\w+_FILE|AWS_CA_BUNDLE|NODE_EXTRA_CA_CERTS)$/
/** A `credential_process` may wait for the user to touch a security key. */
const PROVIDER_MS = 60_000
/** Keys are renewed this long before they expire, so that a running upload can finish with them. */
const EARLY_MS = 5 * 60_000
/** Minimum interval between renewal attempts. */
const RENEW_EVERY_MS = 5000

/** Returns the keys and the settings for reaching the provider. Throws USAGE if there are no keys. */
export async function awsCredentials(given: NodeJS.ProcessEnv): Promise<Credentials> {
  const environment = Object.fromEntries(
    Object.entries(given)
      .filter(([name, value]) => value && KEPT_VARIABLES.test(name))
      .map(([name, value]) => [name, PATH_VARIABLES.test(name) ? settingPath(name, value!, '.') : value]),
  )
  const profile = await readProfile(environment)
  const { region, endpoint, addressing, caBundle } = profile
  const storedKeys = keysIn(environment, profile)
  const keys = storedKeys ?? (await askProviders(environment, profile))
  for (const value of [
    keys.accessKeyId,
    keys.secretAccessKey,
    keys.sessionToken,
    region,
    endpoint,
    addressing,
    caBundle,
  ]) {
    if (value === undefined || !isMisread(value)) continue
    const name = Object.keys(profile.settings).find((name) => profile.settings[name] === value) ?? 'a setting'
    throw fail('USAGE', `${name} of the AWS profile ${profile.name} ${NOT_UTF8}`)
  }
  const all = {
    ...keys,
    region,
    endpoint,
    addressing,
    ...routeOf(environment, caBundle),
    environment: JSON.stringify(environment),
    stamp: storedKeys ? undefined : await stampFor(environment),
  }
  return Object.fromEntries(Object.entries(all).filter((entry): entry is [string, string] => Boolean(entry[1])))
}

/** A role alone needs no stamp, so it also works with a home folder that is read-only. */
async function stampFor(environment: NodeJS.ProcessEnv): Promise<string | undefined> {
  return (await mayRunProgram(environment)) ? userStamp() : orElse(undefined, userStamp)
}

/** `environment` and `stamp` come from a store, which may be somebody else's. */
async function renewedKeys(environment: NodeJS.ProcessEnv, stamp: string | undefined): Promise<AwsKeys> {
  const profile = await readProfile(environment)
  const keys = keysIn(environment, profile)
  if (keys) return keys
  if (!isUserStamp(stamp) && (await mayRunProgram(environment))) {
    throw fail(
      'USAGE',
      'dfs runs a credential_process only for the user who has chosen it on this machine; repeat the command that set up this bucket',
    )
  }
  return askProviders(environment, profile)
}

function keysIn(environment: NodeJS.ProcessEnv, profile: AwsProfile): AwsKeys | undefined {
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_SESSION_TOKEN: token } = environment
  if (id && secret) return { accessKeyId: id, secretAccessKey: secret, sessionToken: token }
  const { aws_access_key_id: accessKeyId, aws_secret_access_key: secretAccessKey, ...settings } = profile.settings
  if (accessKeyId && secretAccessKey && !settings.role_arn) {
    return { accessKeyId, secretAccessKey, sessionToken: settings.aws_session_token }
  }
  return undefined
}

/** AWS's packages read the environment of their process, so they get a process of their own. */
async function askProviders(environment: NodeJS.ProcessEnv, profile: AwsProfile): Promise<AwsKeys> {
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !KEPT_VARIABLES.test(name))),
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED: 'true',
    ...Object.fromEntries(Object.entries(environment).filter(([name]) => KEPT_VARIABLES.test(name))),
    AWS_PROFILE: profile.name,
  }
  const program = fileURLToPath(new URL('./aws-providers-main.js', import.meta.url))
  const asked = outputOf(process.execPath, [program], { env, cwd: programFolder() ?? '.', timeout: PROVIDER_MS })
  const stdout = await asked.catch((e: ProgramFailure) => {
    const why = e.killed ? `no response within ${PROVIDER_MS / 1000} s` : e.stderr?.trim().slice(-500) || e.message
    throw fail(
      'USAGE',
      `no access key for the back end (${why}): set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ` +
        `or add the profile ${profile.name} to ${profile.credentialsFile}`,
      e,
    )
  })
  return JSON.parse(stdout) as AwsKeys
}

/** The keys of an open back end. */
export class AccessKeys {
  /** Undefined for keys that a program passed in, or that were sealed by commit 2c43fe2. */
  readonly #environment: NodeJS.ProcessEnv | undefined
  readonly #stamp: string | undefined
  #keys: AwsKeys
  #renewal: Promise<void> | undefined
  #renewedMs = -Infinity

  constructor({
    accessKeyId = '',
    secretAccessKey = '',
    sessionToken,
    expires,
    environment,
    stamp,
  }: Partial<Credentials>) {
    this.#stamp = stamp
    this.#keys = { accessKeyId, secretAccessKey, sessionToken, expires }
    this.#environment = environment === undefined ? undefined : (JSON.parse(environment) as NodeJS.ProcessEnv)
  }

  /** Renews keys that are about to expire. If that fails, they are used until the provider refuses them. */
  async current(): Promise<AwsKeys> {
    if (Date.parse(this.#keys.expires ?? '') - Date.now() < EARLY_MS) await this.#renew().catch(() => {})
    return this.#keys
  }

  /**
   * Call when the provider has refused these keys. Returns whether there are new ones. Rejects with 'denied' if the
   * lookup fails.
   */
  async replace(refused: AwsKeys): Promise<boolean> {
    if (isSame(this.#keys, refused)) await this.#renew()
    return !isSame(this.#keys, refused)
  }

  async #renew(): Promise<void> {
    const environment = this.#environment
    if (!environment) return
    if (performance.now() - this.#renewedMs >= RENEW_EVERY_MS) {
      // Requests that arrive meanwhile share this attempt.
      this.#renewedMs = Infinity
      this.#renewal = renewedKeys(environment, this.#stamp)
        .then(
          (keys) => {
            this.#keys = keys
          },
          (e: Error) => {
            throw new BackendError('denied', `the access keys were rejected and cannot be renewed: ${e.message}`, {
              cause: e,
            })
          },
        )
        .finally(() => {
          this.#renewedMs = performance.now()
        })
    }
    await this.#renewal
  }
}

function isSame(a: AwsKeys, b: AwsKeys): boolean {
  return a.accessKeyId === b.accessKeyId && a.secretAccessKey === b.secretAccessKey && a.sessionToken === b.sessionToken
}
