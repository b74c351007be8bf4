#!/bin/bash
# `npm run test:vm`: runs first-boot.sh and second-boot.sh on Debian's stock kernel, with a power cut between them.
#
# QEMU emulates the processor, and has no network device. The guest gets this machine's /usr, Node and the built dfs
# read-only, and boots systemd. KERNEL_DEB names the package file of another kernel.
set -euo pipefail
app=$(cd "$(dirname "$0")/../.." && pwd)
node=$(dirname "$(readlink -f "$(command -v node)")")
export PATH=$PATH:/usr/sbin:/sbin

missing=()
for package in qemu-system-x86 btrfs-progs exfatprogs fuse3 systemd libpam-systemd dbus sqlite3 xz-utils; do
  [ "$(dpkg-query -Wf '${db:Status-Status}' $package 2>/dev/null)" = installed ] || missing+=($package)
done
[ ${#missing[@]} = 0 ] || { echo "First run: sudo apt-get install --no-install-recommends ${missing[*]}" >&2; exit 2; }

vm=$(mktemp -d "${TMPDIR:-/tmp}/dfs-vm-XXXXXX")
power_off() { [ ! -s "$vm/pid" ] || kill -KILL "$(cat "$vm/pid")" 2>/dev/null || true; rm -f "$vm/pid"; }
trap 'power_off; rm -rf "$vm"' EXIT
trap 'exit 130' INT TERM
chmod 755 "$vm"
cd "$vm"
umask 022
mkdir -p tools kernel share initrd/{bin,dev,proc,new,modules}

fetch() {
  local image
  image=$(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image/ { print $2; exit }')
  if [ -n "${KERNEL_DEB:-}" ]; then cp "$KERNEL_DEB" linux-image.deb; else apt-get -qq download "$image"; fi
  apt-get -qq download busybox-static kmod libkmod2
  for deb in busybox-static_*.deb kmod_*.deb libkmod2_*.deb; do dpkg-deb -x "$deb" tools; done
  for name in depmod modprobe; do ln -s "$(find tools -type f -name kmod -path '*/bin/*')" $name; done
  cp "$(find tools -type f -name busybox -path '*/bin/*')" initrd/bin/
  dpkg-deb --fsys-tarfile linux-image*.deb | tar -x -C kernel --wildcards './boot/vmlinuz*' '*/modules.*' \
    '*/kernel/'{fs,lib,crypto,arch,net/9p,drivers/virtio,drivers/block}'/*'
  [ -d kernel/lib ] || ln -s usr/lib kernel/lib
}

# The initrd mounts the shared folders below an empty root, and starts systemd there.
make_initrd() {
  local version n=10 file
  version=$(basename kernel/boot/vmlinuz-* | sed 's/^vmlinuz-//')
  export LD_LIBRARY_PATH=$vm/tools/usr/lib/x86_64-linux-gnu
  ./depmod -b kernel "$version" 2>/dev/null
  for file in $(./modprobe -d "$vm/kernel" -S "$version" -a -D virtio_pci virtio_blk 9pnet_virtio 9p fuse btrfs crc32c_generic exfat nls_utf8 |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
    case $file in *.xz) xz -dc "$file" ;; *) cat "$file" ;; esac >"initrd/modules/$((n++)).ko"
  done
  unset LD_LIBRARY_PATH
  cp "$app/test/vm/init.sh" initrd/init
  chmod +x initrd/init
  (cd initrd && find . | bin/busybox cpio -o -H newc 2>/dev/null) >initrd.img
}

make_etc() {
  local etc=share/etc
  mkdir -p $etc/{systemd/system,pam.d,bin}
  cp -a /etc/alternatives /etc/ld.so.cache $etc/
  cp -L /etc/os-release $etc/
  printf '%s\n' root:x:0:0::/root:/bin/bash u:x:1000:1000::/home/u:/bin/bash messagebus:x:101:101::/:/bin/false >$etc/passwd
  printf '%s\n' root:x:0: u:x:1000: messagebus:x:101: >$etc/group
  printf '%s\n' {auth,account,session}' required pam_permit.so' 'session optional pam_systemd.so' |
    tee $etc/pam.d/other >$etc/pam.d/systemd-user
  echo '127.0.0.1 localhost vm' >$etc/hosts
  echo vm >$etc/hostname
  echo 0123456789abcdef0123456789abcdef >$etc/machine-id
  ln -s ../proc/self/mounts $etc/mtab
  printf '#!/bin/sh\nexec /node/node /app/dist/bin/dfs.js "$@"\n' >$etc/bin/dfs
  chmod +x $etc/bin/dfs
  # The emulated processor is slow.
  printf '[Manager]\nDefaultTimeoutStartSec=10min\n' | tee $etc/systemd/system.conf >$etc/systemd/user.conf
  printf '%s\n' '[Unit]' 'Wants=dbus.socket dbus.service systemd-logind.service' 'After=systemd-logind.service' '[Service]' \
    'ExecStart=/bin/bash /share/job.sh' 'StandardOutput=tty' 'TTYPath=/dev/console' >$etc/systemd/system/job.service
}

# Prints the console. The machine loses its power, and with it its page cache, when the job prints "POWER OFF".
boot() {
  local pair line shared=()
  cat "$app/test/vm/guest.sh" "$app/test/vm/$1" >share/job.sh
  for pair in usr=/usr app="$app" node="$node"; do
    shared+=(-virtfs "local,path=${pair#*=},mount_tag=${pair%%=*},security_model=none,multidevs=remap,readonly=on")
  done
  timeout -s KILL 1800 qemu-system-x86_64 -accel tcg -cpu Westmere -m 1536 -nodefaults -nic none -display none -serial stdio \
    -no-reboot -pidfile pid -kernel kernel/boot/vmlinuz-* -initrd initrd.img \
    -append 'console=ttyS0 quiet panic=-1 mitigations=off no_timer_check' "${shared[@]}" \
    -virtfs local,path=share,mount_tag=share,security_model=none \
    -drive file=home.img,format=raw,if=virtio -drive file=backup.img,format=raw,if=virtio </dev/null 2>&1 |
    while IFS= read -r line; do
      echo "${line%$'\r'}" | tee -a console
      case $line in 'POWER OFF'*) power_off ;; esac
    done || true
}

fetch 2>fetch.log || { cat fetch.log >&2; exit 2; }
make_initrd
make_etc
truncate -s 2G home.img
truncate -s 512M backup.img
mkfs.btrfs -q home.img >/dev/null
mkfs.exfat backup.img >/dev/null
boot first-boot.sh 2>/dev/null
boot second-boot.sh 2>/dev/null

passed=$(grep -c '^ok ' console || true)
failed=$(($(grep -c '^not ok ' console || true) + 2 - $(grep -c '^POWER OFF' console || true)))
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
