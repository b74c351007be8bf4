# The start of each job in the guest (run.sh). It runs as root, and `check` runs commands as the user u.
export PATH=/etc/bin:/usr/sbin:/usr/bin

as_user() {
  setpriv --reuid=u --regid=u --clear-groups env -C /home/u HOME=/home/u XDG_RUNTIME_DIR=/run/user/1000 \
    DFS_DISCOVERY=none NODE_HOST=127.0.0.1 timeout -k 5 600 bash -eo pipefail -c "$1"
}

# check TITLE SCRIPT
check() {
  if as_user "$2" >/tmp/said 2>&1 </dev/null; then
    echo "ok $1 ($SECONDS s)"
  else
    echo "not ok $1"
    tail -n 20 /tmp/said /home/u/.local/share/dfs/daemon.log | sed 's/^/    /'
  fi
}

echo "Linux $(uname -r)"
mountpoint -q /sys/fs/fuse/connections || mount -t fusectl none /sys/fs/fuse/connections
mount /dev/vda /home/u && chown u:u /home/u
mount -o uid=1000,gid=1000 /dev/vdb /media/usb
systemctl start user@1000
