/** How the page presents each setting of the drive. A setting that is not listed gets a text field. */

export type SettingForm = { title: string; help: string; isCommon?: true } & (
  | { on: string; off: string }
  | {
      /** The values and their labels. */
      choices: [string, string][]
      /** If other values can be typed, what they look like. */
      other?: string
    }
)

const SWITCH = { on: 'on', off: 'off' }

export const FORMS: Record<string, SettingForm | undefined> = {
  retention: {
    title: 'History and trash',
    help: 'How long dfs keeps previous versions and deleted files. A fixed time applies even if the disk fills up.',
    isCommon: true,
    choices: [
      ['auto', 'Up to 30 days, if there is room'],
      ['7d', '7 days'],
      ['30d', '30 days'],
      ['90d', '90 days'],
      ['1y', '1 year'],
      ['0', 'Off'],
    ],
    other: 'A time, such as 12h, 45d or 2y',
  },
  replication: {
    title: 'Copies of each file',
    help: 'With a number, dfs spreads the copies over your devices, and each downloads the other files when you open them.',
    isCommon: true,
    choices: [
      ['all', 'On every device'],
      ['3', '3 copies'],
      ['2', '2 copies'],
      ['1', '1 copy'],
    ],
    other: 'A number of copies',
  },
  locks: {
    title: 'Lock files across devices',
    help: 'A file that a program has locked on one device is also locked on the connected ones.',
    isCommon: true,
    on: 'connected',
    off: 'local',
  },
  'whole-folders': {
    title: 'Keep program data whole',
    help: 'If two devices change a repository, a browser profile or a database of many files at once, dfs saves the version of each.',
    isCommon: true,
    ...SWITCH,
  },
  git: {
    title: 'Support git',
    help: 'Conflicts in git repositories become branches, and tracked files stay out of local folders.',
    isCommon: true,
    ...SWITCH,
  },
  prefetch: {
    title: 'Download ahead',
    help: 'A device downloads the files that a program will probably read next.',
    ...SWITCH,
  },
  previews: {
    title: 'Download files for thumbnails',
    help: 'On a device with a cache, file managers and desktop searches may cause large downloads.',
    on: 'all',
    off: 'local',
  },
  'keep-free': {
    title: 'Disk space to keep free',
    help: 'Background downloads leave this much room on each device for your own work.',
    choices: [
      ['auto', '5%, at most 4 GiB'],
      ['20G', '20 GiB'],
      ['100G', '100 GiB'],
      ['0', 'None'],
    ],
    other: 'A size, such as 50G',
  },
  'pause-allowance': {
    title: 'Small files during a pause',
    help: 'How much a device still downloads in an hour while transfers are paused.',
    choices: [
      ['10M', '10 MiB'],
      ['100M', '100 MiB'],
      ['0', 'Nothing'],
    ],
    other: 'A size, such as 50M',
  },
  'lost-after': {
    title: 'Replace the copies of an offline device',
    help: 'How long a device can be offline before its copies are recreated on other devices.',
    choices: [
      ['1h', 'After 1 hour'],
      ['1d', 'After 1 day'],
      ['7d', 'After 7 days'],
      ['never', 'Never'],
    ],
    other: 'A time from 1s to 60d',
  },
  'repair-rate': {
    title: 'Speed of recreating copies',
    help: 'The limit applies to each device, and does not slow down newly written data.',
    choices: [
      ['unlimited', 'No limit'],
      ['20M', '20 MiB/s'],
      ['5M', '5 MiB/s'],
      ['1M', '1 MiB/s'],
    ],
    other: 'Bytes per second, such as 50M',
  },
  'upload-copies': {
    title: 'Copies before an upload is confirmed',
    help: 'For changes by HTTP, S3 or WebDAV. “Automatic” waits for two if the drive keeps a number of copies above 1 and a device is connected.',
    choices: [
      ['none', 'Do not wait'],
      ['auto', 'Automatic'],
      ['2', '2 copies'],
      ['3', '3 copies'],
    ],
    other: 'A number of copies',
  },
  'set-aside': {
    title: 'Stop waiting for an absent device',
    help: 'Deleted data takes up space while dfs waits. “Automatic” waits beyond 60 days until the device holds back much data, and for a year at most.',
    choices: [
      ['auto', 'Automatic'],
      ['60d', 'After 60 days'],
    ],
  },
  'late-files': {
    title: 'Keep late files of a removed device',
    help: 'Files that had not reached the removing device go to a folder named “recovered”. Otherwise they are dropped.',
    on: 'keep',
    off: 'drop',
  },
  links: {
    title: 'Connect to every device',
    help: 'Otherwise, on a drive with more than 8 devices, each reaches most of them through others.',
    on: 'all',
    off: 'few',
  },
  owners: {
    title: 'Treat all users as one owner',
    help: 'The next mounts by ordinary users exchange their IDs with those of the drive’s creator. Otherwise they store their own.',
    on: 'swap',
    off: 'keep',
  },
  repack: {
    title: 'Repack databases and logs',
    help: 'Frees the overwritten parts of databases and disk images, and combines the lines of logs.',
    ...SWITCH,
  },
  'batch-writes': {
    title: 'Batch small writes',
    help: 'A file that keeps changing in small steps is sent only every three seconds, to spare the disks.',
    ...SWITCH,
  },
}

export function labelOf(form: SettingForm | undefined, value: string): string {
  if (form && 'on' in form) return value === form.on ? 'On' : 'Off'
  return form?.choices.find(([one]) => one === value)?.[1] ?? value
}
