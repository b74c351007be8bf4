# Sets up a drive with a backup, tries the freezer, and loses power during a write.

check 'a user service mounts a drive whose store is on btrfs' '
  dfs create
  dfs key >drive.key
  mkdir drive
  dfs service install --mount drive
  until systemctl --user is-active dfs; do sleep 2; done
  [ "$(findmnt -no FSTYPE drive)" = fuse.dfs ]
  lsattr -d .local/share/dfs | grep -q "^[^ ]*C"'

check 'files, links, attributes and a database work on the mount' '
  mkdir original
  cp -a /usr/share/common-licenses original/
  head -c 5000000 /dev/urandom >original/large
  cp -a original drive/
  diff -r original drive/original
  ln drive/original/large drive/link
  mv drive/link drive/moved
  [ "$(stat -c %h drive/moved)" = 2 ]
  touch -d 2020-01-01 drive/moved
  [ "$(date -r drive/original/large +%F)" = 2020-01-01 ]
  sqlite3 drive/db "PRAGMA journal_mode=WAL; CREATE TABLE t (n); INSERT INTO t VALUES (1)"
  echo text | dfs put - /letter
  [ "$(cat drive/letter)" = text ]'

check 'a backup on exFAT is written and checked' '
  dfs backup add usb /media/usb/dfs
  dfs backup run
  dfs backup check --data'

# The first stage of a suspend: the kernel freezes all processes, and thaws them again.
echo freezer >/sys/power/pm_test
echo 1 >/sys/module/suspend/parameters/pm_test_delay
echo 5000 >/sys/power/pm_freeze_timeout
freeze() { { echo freeze >/sys/power/state; } 2>/dev/null; }

as_user 'exec 3>drive/open; echo before >&3; touch waiting; until [ -e thawed ]; do sleep 1; done; echo after >&3' &
until [ -e /home/u/waiting ]; do sleep 1; done
sleep 5
freeze && result=true || result=false
touch /home/u/thawed
wait
check 'the machine freezes while a file is open, and writing continues' "$result"'; [ "$(echo $(cat drive/open))" = "before after" ]'

# This may keep the machine from freezing (docs/reference/posix.md), but must do no harm.
as_user 'pid=$(cat .local/share/dfs/lock.pid); touch busy; until [ -e enough ]; do echo line >>drive/log; done; echo $pid >survived' &
until [ -e /home/u/busy ]; do sleep 1; done
frozen=0
for _ in 1 2 3; do sleep 1; ! freeze || frozen=$((frozen + 1)); done
touch /home/u/enough
wait
echo "with a busy program, the machine froze $frozen times of 3"
check 'a busy program and the daemon survive attempts to freeze' '[ "$(cat survived)" = "$(cat .local/share/dfs/lock.pid)" ]'

sync -f /home/u
as_user 'for ((n = 2; ; n++)); do sqlite3 drive/db "PRAGMA synchronous=FULL; INSERT INTO t VALUES ($n)"; echo $n; done' >>/share/committed &
as_user 'cat /dev/urandom >drive/unfinished' &
check 'a file is saved with fsync while other programs write' '
  until [ "$(wc -l </share/committed)" -ge 5 ]; do sleep 1; done
  dd if=original/large of=drive/synced bs=64k count=20 conv=fsync
  sync drive'
echo POWER OFF
sleep 60
