/** External programs that tests use. If one is missing, the test is skipped with a message that names the package. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Skipped } from './skipped.js'

/** The Debian package of each program. */
const PACKAGES = {
  aws: 'awscli',
  bindfs: 'bindfs',
  caddy: 'caddy',
  cadaver: 'cadaver',
  cc: 'gcc',
  chromium: 'chromium',
  curl: 'curl',
  'dbus-daemon': 'dbus',
  dunst: 'dunst',
  etcd: 'etcd-server',
  ffmpeg: 'ffmpeg',
  fusermount3: 'fuse3',
  getfattr: 'attr',
  gio: 'libglib2.0-bin',
  git: 'git',
  'gnome-keyring-daemon': 'gnome-keyring',
  'heif-convert': 'libheif-examples',
  'heif-enc': 'libheif-examples',
  hg: 'mercurial',
  inotifywait: 'inotify-tools',
  ip: 'iproute2',
  ld: 'binutils',
  litmus: 'litmus',
  make: 'make',
  'mkfs.btrfs': 'btrfs-progs',
  'mkfs.exfat': 'exfatprogs',
  'mkfs.ext4': 'e2fsprogs',
  'mount.davfs': 'davfs2',
  'mount.exfat-fuse': 'exfat-fuse',
  nft: 'nftables',
  nginx: 'nginx-light',
  'notify-send': 'libnotify-bin',
  npm: 'npm',
  nsenter: 'util-linux',
  openssl: 'openssl',
  python3: 'python3',
  rclone: 'rclone',
  restic: 'restic',
  gocryptfs: 'gocryptfs',
  rsync: 'rsync',
  s3cmd: 's3cmd',
  s3fs: 's3fs',
  script: 'bsdutils',
  'secret-tool': 'libsecret-tools',
  setfacl: 'acl',
  setfattr: 'attr',
  setpriv: 'util-linux',
  sqlite3: 'sqlite3',
  ss: 'iproute2',
  strace: 'strace',
  svn: 'subversion',
  systemctl: 'systemd',
  'systemd-analyze': 'systemd',
  'systemd-notify': 'systemd',
  tar: 'tar',
  tc: 'iproute2',
  unshare: 'util-linux',
  vim: 'vim',
  wrk: 'wrk',
  'xdg-user-dirs-update': 'xdg-user-dirs',
  Xvfb: 'xvfb',
  xz: 'xz-utils',
}

export type OutsideProgram = keyof typeof PACKAGES

export class MissingProgram extends Skipped {
  constructor(programs: OutsideProgram[]) {
    const packages = new Set(programs.map((program) => PACKAGES[program]))
    super(`this machine lacks ${programs.join(', ')}: apt-get install ${[...packages].join(' ')}`)
  }
}

export function isOutsideProgram(name: string): name is OutsideProgram {
  return Object.hasOwn(PACKAGES, name)
}

export function hasProgram(name: string): boolean {
  return (process.env.PATH ?? '').split(':').some((dir) => existsSync(join(dir, name)))
}

/** Throws MissingProgram unless all of these programs are installed. */
export function need(...programs: OutsideProgram[]): void {
  const missing = programs.filter((program) => !hasProgram(program))
  if (missing.length > 0) throw new MissingProgram(missing)
}

/** Whether the program is missing, for a test's `skip` option. If so, the runner shows which package to install. */
export function lacks(program: OutsideProgram): boolean {
  if (hasProgram(program)) return false
  console.log(`# skipped: ${new MissingProgram([program]).message}`)
  return true
}
