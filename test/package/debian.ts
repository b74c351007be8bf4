/**
 * Part of `npm run test:package`: uses the .deb and the tarball of dist/packages in a minimal Debian system that has no
 * Node. Each test continues where the previous one stopped.
 */
import test, { type Assert } from 'brittle'
import { copyFileSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { must, REPOSITORY, shell } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { DebianRoot, USER, type Account } from './debian-root.js'

const PACKAGES = join(REPOSITORY, 'dist/packages')
const SLOW = { timeout: 1_200_000 }
const APT = 'apt-get -y -q --no-install-recommends'
/** Downloaded before the boot, but installed late, so that they cannot hide a missing dependency. */
const EXTRAS = 'man-db bash-completion zsh fish libfuse2'
const SERVICE = 'dfs --store /srv/service'

const system = new DebianRoot()

function built(suffix: string): string {
  return join(
    PACKAGES,
    readdirSync(PACKAGES).find((name) => name.endsWith(suffix))!,
  )
}

/** Repacks the .deb as a later version, with another program id and other names for the bundles of its code. */
async function buildUpgrade(file: string): Promise<void> {
  const tree = `${file}.tree`
  await must('dpkg-deb', ['--raw-extract', built('.deb'), tree])
  const packed = join(tree, 'usr/lib/dfs/dist/packed')
  const id = readFileSync(join(packed, 'id'), 'latin1')
  for (const name of readdirSync(packed)) {
    const text = readFileSync(join(packed, name), 'utf8').replaceAll(id, [...id].reverse().join(''))
    writeFileSync(join(packed, name), text.replace(/\.\/part-(?=[A-Z0-9]{8}\.js)/g, './later-'))
    renameSync(join(packed, name), join(packed, name.replace(/^part-/, 'later-')))
  }
  await shell(`sed -i 's/^Version: .*/&+1/' DEBIAN/control; find usr -type f -exec md5sum {} + > DEBIAN/md5sums`, {
    cwd: tree,
  })
  await must('dpkg-deb', ['-Znone', '--build', tree, file])
  rmSync(tree, { recursive: true })
}

async function succeeds(account: Account, script: string): Promise<boolean> {
  return (await system.run(account, script)).code === 0
}

async function warnings(dfs: string): Promise<string> {
  return (JSON.parse(await system.must('root', `${dfs} status --json`)) as DriveStatus).warnings?.join('\n') ?? ''
}

function daemonPids(): Promise<string> {
  return system.must('root', `cat {/root,/home/${USER}}/.local/share/dfs/lock.pid /srv/service/lock.pid`)
}

/** Declares a test that removes the system if it throws. */
function step(name: string, action: (t: Assert) => Promise<void>): Promise<boolean> {
  return test(name, SLOW, async (t) => {
    let isDone = false
    t.teardown(() => isDone || system.close(), { force: true })
    await action(t)
    isDone = true
  })
}

await step('apt installs the package, with its dependencies, on a system without Node', async (t) => {
  await system.bootstrap()
  copyFileSync(built('.deb'), join(system.dir, 'srv/dfs.deb'))
  copyFileSync(built('.tar.gz'), join(system.dir, 'srv/dfs.tar.gz'))
  await buildUpgrade(join(system.dir, 'srv/upgrade.deb'))
  await system.online(`${APT} install /srv/dfs.deb`)
  await system.online('dfs --store /tmp/store create; dfs --store /tmp/store fsck')
  await system.online(`${APT} install systemd; ${APT} install --download-only ${EXTRAS}`)
  await system.boot()
  t.is(await system.must('root', 'type -p node nodejs npm cc gcc python3 || true'), '')
  t.is(await system.must('root', 'dpkg --verify dfs'), '')
  t.is(await system.must('root', 'find /usr/lib/dfs ! -user root -o -perm /022 -o ! -perm -004'), '')
  t.ok(await succeeds('root', 'NODE_OPTIONS=--no-such-option dfs --version'), "the user's Node options are ignored")
})

await step('root and an ordinary user mount a drive, and their devices sync', async (t) => {
  const created = await system.must('root', 'dfs mount --port 4977 ~/drive')
  t.ok(created.includes('keep a copy'), created)
  await system.must('root', 'head -c 20M /dev/urandom > /srv/first; cp /srv/first drive/; dfs key > /srv/key')
  await system.must('root', `chown ${USER} /srv/key`)

  const { stderr } = await system.run(USER, 'dfs mount /mnt/dfs')
  t.ok(stderr.includes('~/drive'), stderr)
  t.ok(await succeeds(USER, '[ ! -e .local/share/dfs ]'), 'the failed mount created no drive')

  await system.must(USER, 'dfs join - --peer 127.0.0.1:4977 < /srv/key; dfs mount ~/drive')
  await until('the file on the second device', () => succeeds(USER, 'cmp /srv/first drive/first'))
  await system.must(USER, 'echo hello > drive/hello')
  await until('the answer on the first device', () => succeeds('root', 'grep hello drive/hello'))
})

await step('mount(8) and systemd mount a drive from /etc/fstab', async (t) => {
  for (const type of ['dfs', 'fuse.dfs']) {
    await system.must(
      'root',
      `mkdir -p /mnt/fstab; echo '/srv/fstab /mnt/fstab ${type} _netdev,nofail 0 0' > /etc/fstab`,
    )
    for (const mount of ['env -i /bin/mount /mnt/fstab', 'systemctl daemon-reload; systemctl start mnt-fstab.mount']) {
      await system.must('root', `${mount}; echo line >> /mnt/fstab/log`)
      t.is(await system.must('root', 'findmnt -no FSTYPE /mnt/fstab'), 'fuse.dfs\n', `${type}: ${mount}`)
      await system.must('root', 'dfs --store /srv/fstab unmount /mnt/fstab')
    }
  }
  t.is(await system.must('root', 'dfs --store /srv/fstab cat /log'), 'line\n'.repeat(4))
})

await step('dfs service install runs the packaged program', async (t) => {
  await system.must('root', `${SERVICE} create; ${SERVICE} service install --mount /mnt/service`)
  t.is(await system.must('root', 'echo kept > /mnt/service/file; findmnt -no FSTYPE /mnt/service'), 'fuse.dfs\n')
})

await step('the parts that are loaded on demand are complete', async (t) => {
  const dfs = 'dfs --store /srv/parts'
  await system.must('root', `${dfs} mount /mnt/parts; ${dfs} s3 on; ${dfs} webdav on --tls; ${dfs} http on`)
  const node = '/usr/lib/dfs/node --input-type=module -e'
  const page = `fetch('http://127.0.0.1:4000/', { headers: { accept: 'text/html' } }).then((r) => r.text())`
  t.ok((await system.must('root', `${node} "console.log(await ${page})"`)).includes('<script'))
  await system.must('root', `${dfs} stop`)
  const manifest = JSON.parse(readFileSync(join(REPOSITORY, 'package.json'), 'utf8')) as Record<string, object>
  const names = Object.keys({ ...manifest.dependencies, ...manifest.optionalDependencies })
  // The root modules of these packages throw.
  const submodules: Record<string, string> = { '@noble/curves': '/ed25519.js', '@exodus/bytes': '/encoding-lite.js' }
  const imports = names
    .filter((name) => name !== 'fuse-native')
    .map((name) => `await import('${name}${submodules[name] ?? ''}')`)
  await system.must('root', `cd /usr/lib/dfs; ${node} "await import('reflect-metadata'); ${imports.join(';')}"`)
})

await step('mounted drives and their daemons survive an upgrade', async (t) => {
  const before = await daemonPids()
  t.is(await warnings(SERVICE), '')
  const said = await system.must(
    'root',
    `exec 3>> drive/open; echo before >&3; ${APT} install /srv/upgrade.deb 3>&-; echo after >&3`,
  )
  t.ok(said.includes('running daemons keep the previous version'), said)
  t.is(await system.must('root', 'cat drive/open; dpkg --verify dfs'), 'before\nafter\n')

  // The service has not needed its threads for sealing, verifying and checking so far.
  await system.must(
    'root',
    'head -c 40M /dev/urandom > /srv/second; cp /srv/second drive/; cp /srv/second /mnt/service/',
  )
  for (const command of ['sync', 'scrub', 'fsck --data', 'gc', 'mount /mnt/again'])
    await system.must('root', `${SERVICE} ${command}`)
  await system.must('root', `cmp /srv/second /mnt/again/second; ${SERVICE} unmount /mnt/again`)
  await until('the new file on the second device', () => succeeds(USER, 'cmp /srv/second drive/second'))
  t.is(await daemonPids(), before)

  t.ok((await warnings(SERVICE)).includes('dfs restart'), 'dfs status says that a restart is due')
  await system.must('root', `exec 3< /mnt/service/second; ${SERVICE} restart; cmp /srv/second - <&3`)
  t.is(await warnings(SERVICE), '')
})

await step('the man pages, the completions and the second driver work', async (t) => {
  await system.must('root', `${APT} install ${EXTRAS}`)
  for (const page of ['dfs', 'mount.dfs']) {
    const { stdout, stderr } = await system.run(USER, `LC_ALL=C.UTF-8 MANWIDTH=80 man --warnings ${page}`)
    t.ok(/dfs\s+mount/.test(stdout), page)
    t.is(stderr, '')
  }
  const bash = '. /usr/share/bash-completion/bash_completion; _completion_loader dfs; complete -p dfs'
  t.is(await system.must(USER, `bash -c '${bash}'`), 'complete -F _dfs dfs\n')
  t.is(await system.must(USER, `zsh -c 'autoload -U compinit; compinit -D; echo $_comps[dfs]'`), '_dfs\n')
  t.ok((await system.must(USER, `fish -c 'complete -C "dfs unm"'`)).startsWith('unmount'))
  const dfs = 'dfs --store /srv/fstab'
  await system.must('root', `${dfs} mount --driver fuse-native /mnt/fstab; grep line /mnt/fstab/log; ${dfs} stop`)
  await system.must(USER, 'test -s /usr/share/doc/dfs/docs/examples/dfs-extract.py')
  const licenses = await system.must(USER, 'cat /usr/share/doc/dfs/copyright')
  for (const text of ['Node.js is licensed', '\nbetter-sqlite3 ', '\npreact ', 'libsodium'])
    t.ok(licenses.includes(text), text)
})

await step('removing the package stops the service, and leaves the stores', async (t) => {
  await system.must('root', 'dfs unmount ~/drive; echo last > /mnt/service/last')
  const said = await system.must('root', `${APT} purge dfs`)
  t.ok(said.includes('a daemon is still running'), said)
  t.absent(await succeeds('root', 'findmnt /mnt/service'))
  t.is(await system.must('root', "find /usr /var/lib -name dfs -o -name _dfs -o -name 'dfs.*' -o -name '*.dfs*'"), '')
  // The user's daemon still has to save this file, although its program is gone.
  await system.must(USER, 'echo orphan > drive/orphan; umount drive')
  await until("the user's daemon to exit", () => succeeds(USER, '[ ! -e /proc/$(cat .local/share/dfs/lock.pid)/exe ]'))
})

await step('the tarball runs from any folder, and opens the stores that the package left', async (t) => {
  await system.must(
    USER,
    "mkdir 'my programs' bin; tar -xzf /srv/dfs.tar.gz -C 'my programs'; ln -s ~/my*/dfs-*/bin/dfs bin/",
  )
  await system.must(USER, 'bin/dfs mount ~/drive; cmp /srv/second drive/second')
  t.is(await system.must(USER, 'cat drive/orphan; bin/dfs -q unmount ~/drive'), 'orphan\n')

  await system.must('root', 'tar -xzf /srv/dfs.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir')
  await system.must('root', `${SERVICE} service install --mount /mnt/service; ${SERVICE} fsck --data; man -w dfs`)
  t.is(await system.must('root', 'cat /mnt/service/{file,last}'), 'kept\nlast\n')
  t.is(await system.must('root', 'mount /mnt/fstab; head -1 /mnt/fstab/log; umount /mnt/fstab'), 'line\n')
})

await system.close()
