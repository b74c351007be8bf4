/** Turns the tree into a Debian package. See deb(5) and deb-control(5). */
import { createHash } from 'node:crypto'
import { readFileSync, renameSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { copy, filesIn, hasProgram, output, PackageError, write } from './files.mjs'

/** The variables that Debian's own tools read. */
const MAINTAINER = `${process.env.DEBFULLNAME ?? 'The dfs developers'} <${process.env.DEBEMAIL ?? 'dfs@example.org'}>`

const DESCRIPTION = `peer-to-peer, end-to-end encrypted file system
 dfs keeps a folder in sync across your Linux devices without a server. You
 mount it with FUSE and use it like a local disk, online or offline. File
 contents and names are encrypted before they reach a disk or the network.
 .
 This package includes its own copy of Node.js.`

/** `root` is `work`/debian/dfs, the layout that dpkg-shlibdeps expects, and has the tree in usr/. Returns the file. */
export function buildDeb({ work, root, version, date, out }) {
  const architecture = output('dpkg', ['--print-architecture']).trim()
  const share = join(root, 'usr/share')
  // Debian's zsh reads site-functions only below /usr/local.
  renameSync(join(share, 'zsh/site-functions'), join(share, 'zsh/vendor-completions'))
  copy('.ci/package/lintian-overrides', join(share, 'lintian/overrides/dfs'))
  write(join(share, 'doc/dfs/changelog.gz'), gzipSync(changelog(version, date), { level: 9 }))

  const files = filesIn(root)
  const fields = {
    Package: 'dfs',
    Version: version,
    Architecture: architecture,
    Maintainer: MAINTAINER,
    'Installed-Size': files.reduce((kib, file) => kib + Math.ceil(statSync(join(root, file)).size / 1024), 0),
    // Never `fuse`: on some releases of Ubuntu, installing it removes fuse3 and the desktop with it.
    Depends: `fuse3, ${libraries(work, root, files)}`,
    Recommends: 'libsecret-tools',
    Suggests:
      'etcd-server, ffmpeg, libfuse2t64 | libfuse2, libheif-examples, libnotify-bin, libsodium23, python3, xdg-utils',
    Section: 'utils',
    Priority: 'optional',
    Description: DESCRIPTION,
  }
  const control = Object.entries(fields).map(([name, value]) => `${name}: ${value}\n`)
  write(join(root, 'DEBIAN/control'), control.join(''))
  write(join(root, 'DEBIAN/md5sums'), files.map((file) => `${md5(join(root, file))}  ${file}\n`).join(''))
  for (const script of ['postinst', 'prerm']) copy(`.ci/package/${script}`, join(root, 'DEBIAN', script), 0o755)

  const file = join(out, `dfs_${version}_${architecture}.deb`)
  const env = { ...process.env, SOURCE_DATE_EPOCH: String(Math.floor(date / 1000)) }
  // Ubuntu's dpkg-deb defaults to zstd, which older versions of Debian's dpkg cannot read.
  output('dpkg-deb', ['--root-owner-group', '-Zxz', '--build', root, file], { env })
  return file
}

/** The packages of the shared libraries that the binaries use, with the oldest versions that have all their symbols. */
function libraries(work, root, files) {
  if (!hasProgram('dpkg-shlibdeps')) throw new PackageError('dpkg-shlibdeps not found; install the package dpkg-dev')
  // The fuse-native driver is optional, so its library is only suggested. sharp brings its own libraries.
  const binaries = files.filter((file) => /(\/node|\.node)$/.test(file) && !/\/(fuse-native|@img)\//.test(file))
  write(join(work, 'debian/control'), 'Source: dfs\n\nPackage: dfs\nArchitecture: any\n')
  const said = output('dpkg-shlibdeps', ['-O', ...binaries.map((file) => join(root, file))], { cwd: work })
  return /^shlibs:Depends=(.+)$/m.exec(said)[1]
}

function changelog(version, date) {
  const signature = `${MAINTAINER}  ${date.toUTCString().replace('GMT', '+0000')}`
  return `dfs (${version}) unstable; urgency=medium\n\n  * Built with Node.js ${process.versions.node}.\n\n -- ${signature}\n`
}

function md5(path) {
  return createHash('md5').update(readFileSync(path)).digest('hex')
}
