# After the power cut.

check 'the service mounts the drive again by itself' '
  until [ "$(findmnt -no FSTYPE drive)" = fuse.dfs ]; do sleep 1; done'

check 'all that was synced is there' '
  diff -r original drive/original
  cmp -n $((20 * 65536)) original/large drive/synced
  [ "$(sqlite3 drive/db "PRAGMA integrity_check")" = ok ]
  [ "$(sqlite3 drive/db "SELECT max(n) FROM t")" -ge "$(tail -n 1 /share/committed)" ]
  [ ! -e drive/unfinished ] || cat drive/unfinished >/dev/null'

check 'the store is sound, and the service stops' '
  dfs fsck
  systemctl --user stop dfs
  [ -z "$(findmnt drive)" ]'

check 'the backup on exFAT restores the files to a new store' '
  dfs --store restored join - --from /media/usb/dfs <drive.key
  dfs --store restored get -r /original copy
  diff -r original copy'
echo POWER OFF
sleep 60
