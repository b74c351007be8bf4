/** Drives behind the WebDAV and HTTP servers, and helpers to fill and inspect them. */
import type { Assert } from 'brittle'
import { dirname } from 'node:path'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import type { Drive } from '../../lib/drive.js'
import type { ListenOptions } from '../../lib/gateway/listener.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { served, type Answer, type Node } from './http.js'

export type AnyNode = Omit<Node, 'server'> & { server: { address: string } }

export const LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'

export function davNode(t: Pick<Assert, 'teardown'>, more: Partial<ListenOptions> = {}): Promise<AnyNode> {
  return served(t, (options) => serveWebDav({ ...options, ...more }))
}

/** Creates files by path and content, with their folders. The content `-> TARGET` makes a symlink. */
export async function fill(drive: Drive, files: Record<string, string>): Promise<void> {
  for (const [path, content] of Object.entries(files)) {
    await drive.mkdir(dirname(path), { recursive: true })
    if (content.startsWith('-> ')) await drive.symlink(content.slice(3), path)
    else await writeFile(drive, path, content)
  }
}

/** The files and symlinks below a folder, in the format that `fill` takes. */
export async function contents(drive: Drive, folder = ''): Promise<Record<string, string>> {
  const found: Record<string, string> = {}
  for await (const { name, type } of drive.opendir(folder || '/')) {
    const path = `${folder}/${name.toString()}`
    if (type === 'directory') Object.assign(found, await contents(drive, path))
    else if (type === 'symlink') found[path] = `-> ${(await drive.readlink(path)).toString()}`
    else found[path] = (await readFile(drive, path)).toString()
  }
  return found
}

export function hrefsIn({ body }: Answer): string[] {
  return [...body.toString().matchAll(/href(?:>|=")(\/[^<"]*)/g)].map(([, href]) => href)
}

/** A PROPPATCH body that sets properties. The prefix W is the Windows namespace, and A the Apache namespace. */
export function setting(properties: string): string {
  const spaces = 'xmlns="DAV:" xmlns:W="urn:schemas-microsoft-com:" xmlns:A="http://apache.org/dav/props/"'
  return `<propertyupdate ${spaces}><set><prop>${properties}</prop></set></propertyupdate>`
}
