/** The page that `dfs key --print` produces: plain text for 80 columns. `dfs join` and `dfs key --check` can read it. */
import { encode } from 'uqr'
import type { KeyKind } from '../lib/keys/capability.js'
import { visible } from './output.js'

export interface KeySheet {
  key: string
  kind: KeyKind
  driveName: string
  driveId: string
  date: Date
}

const GROUP_CHARS = 4
const LINE_GROUPS = 8
/** A character may be two columns wide. */
const MAX_NAME_CHARS = 34
/** The blank margin that ISO/IEC 18004 requires, in modules. */
const QUIET_ZONE = 4

const KINDS: Record<KeyKind, { title: string; use: string; warning: string }> = {
  full: {
    title: 'full key (recovery key)',
    use: `To recover the drive, install dfs, run one of these, and type the key:
  dfs join -                  if another device or a storage device is online
  dfs join - --from TARGET    to restore a backup from a folder or from S3
Then run: dfs mount ~/drive
The key alone contains no files. You also need a device or a backup.
Keep a copy of dfs-extract.py from the manual: it reads a backup without dfs.`,
    warning: 'Anyone with this sheet can read and change everything in the drive.',
  },
  'read-only': {
    title: 'read-only key',
    use: `To read the drive, install dfs while another device is online, and run:
  dfs join -                  and type the key
  dfs mount ~/drive
This key cannot restore write access. Print the full key for recovery.`,
    warning: 'Anyone with this sheet can read everything in the drive.',
  },
  storage: {
    title: 'storage key',
    use: `To set up a storage device, install dfs while another device is online, and run:
  dfs join -                  and type the key
  dfs serve
This key cannot read or recover files. Print the full key for recovery.`,
    warning: 'Anyone with this sheet can download the encrypted data of the drive.',
  },
}

export function formatKeySheet({ key, kind, driveName, driveId, date }: KeySheet): string {
  const { title, use, warning } = KINDS[kind]
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map((n) => String(n).padStart(2, '0')).join('-')
  const name = [...visible(driveName)]
  return [
    `Key sheet for a dfs drive

Drive:    ${name.length > MAX_NAME_CHARS ? `${name.slice(0, MAX_NAME_CHARS - 2).join('')}...` : name.join('') || '(no name)'}
Drive id: ${driveId}
Key:      ${title}
Date:     ${day}
`,
    ...keyLines(key).map((line) => `    ${line}`),
    `
Spaces, line breaks and case do not matter. The key never contains 0, 2, l or v.`,
    ...qrLines(key),
    use,
    `To test this sheet, type the key into: dfs key --check

WARNING: ${warning}
Keep it locked away, apart from your devices, and delete any file copy of it.`,
  ].join('\n')
}

function keyLines(key: string): string[] {
  const start = key.indexOf('-') + 1
  const lines = key.slice(start).match(new RegExp(`.{1,${GROUP_CHARS * LINE_GROUPS}}`, 'g'))!
  return lines.map((line, i) => {
    const groups = line.match(new RegExp(`.{1,${GROUP_CHARS}}`, 'g'))!
    return `${i === 0 ? key.slice(0, start) : ' '.repeat(start)} ${groups.join(' ')}`
  })
}

/** Dark modules are ink, for paper. Each character is two modules high. */
function qrLines(key: string): string[] {
  // Upper case selects the compact alphanumeric mode.
  const { data } = encode(key.toUpperCase(), { ecc: 'M', border: QUIET_ZONE })
  const lines: string[] = []
  for (let y = 0; y < data.length; y += 2) {
    const cells = data[y].map((isTop, x) => ' ▀▄█'[Number(isTop) + 2 * Number(data[y + 1]?.[x] ?? false)])
    lines.push(cells.join('').trimEnd())
  }
  return lines
}
