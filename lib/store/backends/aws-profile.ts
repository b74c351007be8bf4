/**
 * The settings that the `aws` command would use, from the environment and from ~/.aws/config and ~/.aws/credentials.
 * The order of precedence is that of the "AWS SDKs and Tools Reference Guide".
 */
import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { fail } from '../../errors.js'
import { decodeText, NOT_UTF8 } from '../../util/text.js'
import { outsideOwnMounts } from '../../util/own-mounts.js'

/** A nested setting has the key `parent.child`. */
type Section = Record<string, string | undefined>

export interface AwsProfile {
  name: string
  credentialsFile: string
  /** Merged from both files. */
  settings: Section
  region: string | undefined
  endpoint: string | undefined
  caBundle: string | undefined
  addressing: string | undefined
}

/** Throws USAGE if a file exists and cannot be read as text. */
export async function readProfile(environment: NodeJS.ProcessEnv): Promise<AwsProfile> {
  const name = environment.AWS_PROFILE || environment.AWS_DEFAULT_PROFILE || 'default'
  const { configFile, credentialsFile } = filesOf(environment)
  const config = await sections(configFile)
  const own = config.get(`profile ${name}`) ?? (name === 'default' ? config.get(name) : undefined)
  // Keys in the environment make the credentials file unnecessary.
  const keys = environment.AWS_ACCESS_KEY_ID ? undefined : (await sections(credentialsFile)).get(name)
  const settings = { ...own, ...keys }
  const ignores = environment.AWS_IGNORE_CONFIGURED_ENDPOINT_URLS || settings.ignore_configured_endpoint_urls
  const endpoint =
    environment.AWS_ENDPOINT_URL_S3 ||
    environment.AWS_ENDPOINT_URL ||
    config.get(`services ${settings.services}`)?.['s3.endpoint_url'] ||
    settings.endpoint_url
  return {
    name,
    credentialsFile,
    settings,
    region: environment.AWS_REGION || environment.AWS_DEFAULT_REGION || settings.region,
    endpoint: ignores?.toLowerCase() === 'true' ? undefined : endpoint,
    caBundle: environment.AWS_CA_BUNDLE || settings.ca_bundle,
    addressing: settings['s3.addressing_style'],
  }
}

/** Whether AWS's packages might run a program for any profile. They expand a path that is not absolute in their own way. */
export async function mayRunProgram(environment: NodeJS.ProcessEnv): Promise<boolean> {
  for (const path of Object.values(filesOf(environment)))
    if (!isAbsolute(path) || (await textOf(path)).toLowerCase().includes('credential_process')) return true
  return false
}

function filesOf(environment: NodeJS.ProcessEnv): { configFile: string; credentialsFile: string } {
  const folder = join(environment.HOME || homedir(), '.aws')
  return {
    configFile: environment.AWS_CONFIG_FILE || join(folder, 'config'),
    credentialsFile: environment.AWS_SHARED_CREDENTIALS_FILE || join(folder, 'credentials'),
  }
}

async function textOf(path: string): Promise<string> {
  const text = await readFile(outsideOwnMounts(path)).then(decodeText, (e: NodeJS.ErrnoException) => {
    if (e.code === 'ENOENT') return ''
    throw fail('USAGE', `cannot read ${path} (${e.code ?? e.message})`, e)
  })
  // In UTF-16 without a byte-order mark, every setting would be missed.
  if (text.includes('\0')) throw fail('USAGE', `${path} ${NOT_UTF8}`)
  return text
}

/** The sections of an INI file as the AWS programs write it; none if the file does not exist. */
async function sections(path: string): Promise<Map<string, Section>> {
  const found = new Map<string, Section>()
  const text = await textOf(path)
  let section: Section = {}
  let parent = ''
  for (const line of text.split(/\r?\n/)) {
    const head = /^\s*\[(.+?)\]/.exec(line)?.[1].trim()
    const [, indent, key, value] = /^(\s*)(\w+)\s*=(.*)$/.exec(line) ?? []
    if (head) {
      found.set(head, (section = found.get(head) ?? {}))
      parent = ''
    } else if (key && indent && parent) section[`${parent}.${key.toLowerCase()}`] = value.trim()
    else if (key) {
      section[key.toLowerCase()] = value.trim()
      parent = value.trim() === '' ? key.toLowerCase() : ''
    }
  }
  return found
}
