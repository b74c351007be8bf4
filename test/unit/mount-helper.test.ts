import test from 'brittle'
import { fromMount } from '../../bin/mount-helper.js'

test('what mount(8) asks is dfs mount with the options of a drive', (t) => {
  const asked = (line: string) => fromMount(line.split(' '))?.join(' ')
  t.is(
    asked('dfs /mnt/d -o rw,noauto,x-systemd.automount,_netdev,nofail,timeout=5,dev,suid'),
    '--quiet mount --fstab=check -o rw,timeout=5 -- /mnt/d',
    'suid and dev were added by mount.fuse3',
  )
  t.is(
    asked('/srv/store /mnt/d -o rw,suid,dev,passphrase_file=/etc/p,dev,suid'),
    '--quiet --store /srv/store --passphrase-file /etc/p mount --fstab=check -o rw,suid,dev -- /mnt/d',
    'a store, and what was really asked',
  )
  t.is(asked('none /mnt/d -n -t fuse.dfs -o defaults'), '--quiet mount --fstab=check -- /mnt/d')
  t.is(
    asked(
      'dfs /mnt/d -o rw,nosuid,nodev,relatime,user_id=0,group_id=0,default_permissions,allow_other,max_read=1048576,acks=1,remount,ro',
    ),
    '--quiet mount --fstab=check -o rw,nosuid,nodev,remount,ro -- /mnt/d',
    'a remount repeats what stays',
  )
  t.is(
    asked('dfs /mnt/d -o rw,unheard'),
    '--quiet mount --fstab=check -o rw,unheard -- /mnt/d',
    'an unknown option is not lost: dfs mount refuses it',
  )
  for (const other of ['lss /photos -o rw', 'dfs /mnt/d', 'dfs mnt -o rw', 'dfs /mnt/d -x -o rw'])
    t.is(asked(other), undefined, other)
})
