# Shared by bin/setup and bin/test: installs missing Debian packages, with sudo unless the user is root.

# An ordinary user's PATH lacks these folders, which have nginx and the mount helpers.
export PATH=$PATH:/usr/sbin:/sbin

fail() {
  echo "$0: $*" >&2
  exit 1
}

as_root() {
  if [ "$(id -u)" -eq 0 ]; then
    "$@"
  elif command -v sudo >/dev/null; then
    sudo "$@"
  else
    fail "sudo is not installed; run this command as root, then try again: $*"
  fi
}

missing=()

# Takes PROGRAM:PACKAGE or /FILE:PACKAGE, and adds the package to `missing` if the program or file is absent.
require() {
  local entry name
  for entry in "$@"; do
    name=${entry%%:*}
    case $name in
      /*) [ -e "$name" ] ;;
      *) command -v "$name" >/dev/null ;;
    esac || missing+=("${entry#*:}")
  done
}

# What `npm ci` and a mount need.
require_build_tools() {
  require node:nodejs npm:npm gcc:gcc g++:g++ make:make python3:python3 /usr/include/stdio.h:libc6-dev \
    /etc/ssl/certs/ca-certificates.crt:ca-certificates fusermount3:fuse3
}

refuse_old_node() {
  [ "${1%%[!0-9]*}" -ge 26 ] ||
    fail "dfs requires Node 26 or later, but $2 is $1; install a newer Node from nodejs.org, then try again"
}

install_missing() {
  if command -v node >/dev/null; then refuse_old_node "$(node -p process.versions.node)" 'the installed version'; fi
  [ "${#missing[@]}" -gt 0 ] || return 0
  command -v apt-get >/dev/null || fail "install the equivalents of these Debian packages, then try again: ${missing[*]}"
  echo "Installing these packages with apt-get: ${missing[*]}"
  as_root apt-get update -q
  if ! command -v node >/dev/null; then
    local offered
    offered=$(LC_ALL=C apt-cache policy nodejs | sed -n 's/^ *Candidate: \([0-9]*:\)\?\([0-9][0-9.]*\).*/\2/p')
    refuse_old_node "${offered:-0}" "the version that apt offers"
  fi
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}"
}

# Installs the dependencies and builds dfs. Node's own header files save node-gyp a download.
build() {
  local prefix
  prefix=$(node -p 'path.resolve(process.execPath, "../..")')
  if [ -z "${npm_config_nodedir:-}" ] && [ -e "$prefix/include/node/common.gypi" ]; then
    export npm_config_nodedir=$prefix
  fi
  echo 'Installing the dependencies and building dfs. This can take a few minutes.'
  # A failure to build fuse-native, which is optional, must not remove that package.
  npm ci --no-fund --no-audit --ignore-scripts
  npm rebuild --silent fuse-native || echo 'Cannot build fuse-native. Only dfs mount --driver fuse-native needs it.' >&2
  JOBS=${JOBS:-max} npm run --silent prepare
}
