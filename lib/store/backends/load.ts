/** Loads the back end for an address that the user has entered. */
import { fileURLToPath } from 'node:url'
import { fail } from '../../errors.js'
import type { BackendModule } from './backend.js'
// Not loaded on demand: by the first backup, dfs may have been replaced on disk.
import { module as folderModule } from './folder.js'

const PACKAGE = /^(@[a-z0-9~-][a-z0-9._~-]*\/)?[a-z0-9~-][a-z0-9._~-]*$/
const KINDS = 's3://BUCKET/PREFIX, a folder, or plugin:PACKAGE'

/** Throws USAGE unless `text` is the URL of a back end. */
export function parseAddress(text: string): URL {
  const address = URL.canParse(text) ? new URL(text) : undefined
  if (address && ['smb:', 'cifs:', 'nfs:', 'sftp:'].includes(address.protocol))
    throw fail('USAGE', 'dfs cannot connect to a network share; mount the share, and give the path of a folder on it')
  if (!address || !['s3:', 'file:', 'plugin:'].includes(address.protocol))
    throw fail('USAGE', `'${text.slice(0, 200)}' is not a valid back end; use ${KINDS}`)
  if (address.protocol === 'file:' && (address.host !== '' || /%2f|%00|%(?![\da-f]{2})/i.test(address.pathname)))
    throw fail('USAGE', `'${text.slice(0, 200)}' is not the URL of a local folder; use its path instead`)
  return address
}

/** The path of a folder, or the URL of any other back end. */
export function shownAddress(address: string): string {
  return address.startsWith('file:') ? fileURLToPath(address) : address
}

/** Throws USAGE if a plug-in is not installed, or the package is not a plug-in. */
export async function loadModule(address: URL): Promise<BackendModule> {
  if (address.protocol === 's3:') return (await import('./s3.js')).module
  if (address.protocol === 'file:') return folderModule
  const name = decodeURIComponent(address.pathname)
  if (!PACKAGE.test(name)) throw fail('USAGE', `'${name.slice(0, 200)}' is not a valid package name`)
  const found = (await import(name).catch((e: Error) => {
    throw fail(
      'USAGE',
      `cannot load the plug-in ${name} (${e.message}); install it next to dfs: npm install ${name}`,
      e,
    )
  })) as Partial<BackendModule>
  if (typeof found.open !== 'function')
    throw fail('USAGE', `the package ${name} is not a back end: it does not export an 'open' function`)
  return found as BackendModule
}
