/** Drives in this process that are apart, and share a mailbox in a folder. */
import type { Assert } from 'brittle'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Drive } from '../../lib/drive.js'
import { Group } from './group.js'
import { scratchDir } from './scratch.js'

export const LIMIT_BYTES = 64 << 20

interface SharedMailbox {
  group: Group
  drives: Drive[]
  dir: string
  /** The paths of the matching objects, by default those in transit. */
  objects(kind?: RegExp): string[]
}

export async function withMailbox(
  t: Assert,
  {
    devices = ['anna', 'bert'],
    parent = scratchDir(t),
    limitBytes = LIMIT_BYTES,
  }: { devices?: string[]; parent?: string | undefined; limitBytes?: number } = {},
): Promise<SharedMailbox> {
  const [group, dir] = [await Group.of(t, devices), join(parent, 'box')]
  await group.apart()
  for (const drive of group.drives)
    await drive.mailboxJobs.add('box', { address: pathToFileURL(dir).href, limitBytes }, 0)
  const objects = (kind = /pack|entries/): string[] =>
    readdirSync(dir, { recursive: true, encoding: 'utf8' })
      .filter((name) => kind.test(name))
      .map((name) => join(dir, name))
  return { group, drives: group.drives, dir, objects }
}

export async function turns(...drives: Drive[]): Promise<void> {
  for (const drive of drives) await drive.syncMailbox('box')
}
