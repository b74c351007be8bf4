/**
 * A minimal Debian system in a folder, created by debootstrap. Once booted, it runs its own systemd in separate
 * namespaces, and has no network but its own loopback. Requires root.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hasProgram } from '../helpers/programs.js'
import { must, run, shell, type Ran } from '../helpers/run.js'
import { until } from '../helpers/until.js'

export const USER = 'ann'
export type Account = 'root' | typeof USER

const ENVIRONMENT = {
  PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  DEBIAN_FRONTEND: 'noninteractive',
  DFS_DISCOVERY: 'none',
  NODE_HOST: '127.0.0.1',
}
const COMMAND_TIMEOUT_MS = 300_000

export class DebianRoot {
  readonly dir = mkdtempSync(join(tmpdir(), 'dfs-debian-'))
  readonly #group = `dfs-package-${process.pid}`
  #booted: ChildProcess | undefined
  #init = ''

  /** Installs this machine's release of Debian from its mirror, unless DEBIAN_SUITE or DEBIAN_MIRROR is set. */
  async bootstrap(): Promise<void> {
    if (process.geteuid!() !== 0) throw new Error('this test must run as root')
    if (!hasProgram('debootstrap')) throw new Error('debootstrap not found; run apt-get install debootstrap')
    const own = (await shell('. /etc/os-release; echo "$VERSION_CODENAME"')).trim()
    const mirror = process.env.DEBIAN_MIRROR ?? (await mirrorOf(own))
    chmodSync(this.dir, 0o755)
    // The system is thrown away, so dpkg need not wait for the disk.
    mkdirSync(join(this.dir, 'etc/dpkg/dpkg.cfg.d'), { recursive: true })
    writeFileSync(join(this.dir, 'etc/dpkg/dpkg.cfg.d/unsafe-io'), 'force-unsafe-io\n')
    const bootstrap = ['debootstrap', '--variant=minbase', process.env.DEBIAN_SUITE ?? own, this.dir, mirror]
    // In namespaces of its own, so that an interrupted run leaves nothing mounted.
    await must('unshare', ['--mount', '--pid', '--fork', '--kill-child', ...bootstrap])
    await this.online(`useradd --create-home ${USER}; apt-get update -q`)
  }

  /** Runs a shell script in a chroot that has this machine's network, for apt. Do not start daemons with it. */
  online(script: string): Promise<string> {
    const chroot = ['--mount', '--pid', '--fork', '--kill-child', `--root=${this.dir}`, '--wd=/', '--mount-proc']
    return must(
      'unshare',
      ['--mount', 'sh', '-euc', 'mount --bind "$0" "$0"; exec unshare "$@"', this.dir, ...chroot, 'sh', '-euc', script],
      {
        env: ENVIRONMENT,
      },
    )
  }

  /** The package systemd must be installed. */
  async boot(): Promise<void> {
    const child = spawn('unshare', ['--mount', 'bash', '-ec', BOOT, 'boot', this.dir, this.#group], {
      stdio: ['ignore', 'inherit', 'inherit'],
    })
    this.#booted = child
    await until('systemd to boot', async () => {
      this.#init = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim()
      if (readFileSync(`/proc/${this.#init}/comm`, 'utf8') !== 'systemd\n') return false
      return /^(running|degraded)/.test((await this.run('root', 'systemctl is-system-running')).stdout)
    })
  }

  /** Runs a shell script in the booted system, in the home folder of `account`. */
  run(account: Account, script: string): Promise<Ran> {
    const enter = [`--target=${this.#init}`, '--mount', '--pid', '--uts', '--ipc', '--net', '--cgroup', '--']
    const become = ['setpriv', `--reuid=${account}`, `--regid=${account}`, '--init-groups', '--']
    return run('nsenter', [...enter, ...become, 'bash', '--norc', '-euc', `cd; ${script}`], {
      env: { ...ENVIRONMENT, HOME: account === 'root' ? '/root' : `/home/${account}` },
      timeoutMs: COMMAND_TIMEOUT_MS,
    })
  }

  /** Like `run`, but throws if the script fails. Returns its standard output. */
  async must(account: Account, script: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(account, script)
    if (code !== 0) throw new Error(`${script}: exit code ${code}\n${stdout}${stderr}`)
    return stdout
  }

  /** May be called twice. */
  async close(): Promise<void> {
    const child = this.#booted
    this.#booted = undefined
    if (child) {
      if (child.kill('SIGKILL')) await once(child, 'exit')
      await until('the cgroup to empty', async () => {
        return (await run('unshare', ['--mount', 'bash', '-ec', REMOVE_GROUP, 'remove', this.#group])).code === 0
      })
    }
    rmSync(this.dir, { recursive: true, force: true })
  }
}

async function mirrorOf(suite: string): Promise<string> {
  const sources = await must('apt-get', [
    'indextargets',
    '--no-release-info',
    '--format',
    '$(RELEASE) $(COMPONENT) $(REPO_URI)',
  ])
  const mirror = new RegExp(`^${suite} main (https?:\\S+)$`, 'm').exec(sources)?.[1]
  if (!mirror) throw new Error(`apt has no mirror for ${suite}; set DEBIAN_MIRROR`)
  return mirror
}

/** $1: the root folder. $2: the name of a new cgroup. The kernel's settings are read-only inside. */
const BOOT = `
mount -t cgroup2 none /sys/fs/cgroup
group=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/$2
mkdir "$group"
echo $$ > "$group/cgroup.procs"
exec unshare --pid --fork --kill-child --cgroup --uts --ipc --net bash -ec '
mount --bind "$1" "$1"
mount -o remount,bind,suid,exec "$1"
cd "$1"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty fuse; do cp -a /dev/$name dev/; chmod 666 dev/$name; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
# Start nothing but the journal.
rm -rf {etc,usr/lib}/systemd/system/*.target.wants
mkdir usr/lib/systemd/system/sysinit.target.wants
ln -s ../systemd-journald.service usr/lib/systemd/system/sysinit.target.wants/
mkdir old
pivot_root . old
hash -r
umount -l /old
rmdir /old
mount --make-rshared /
exec env -i container=dfs-test /usr/lib/systemd/systemd --system --unit=multi-user.target --show-status=0
' boot "$1"
`

const REMOVE_GROUP = `
mount -t cgroup2 none /sys/fs/cgroup
group=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/$1
[ ! -e "$group" ] || find "$group" -depth -type d -exec rmdir {} +
`
