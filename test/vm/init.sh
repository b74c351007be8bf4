#!/bin/busybox sh
# The first process of the guest (run.sh).
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
for module in /modules/*.ko; do insmod $module; done
ip link set lo up
chmod 666 /dev/fuse
mount -t tmpfs -o mode=755 root /new
cd /new
mkdir -p usr app node share dev proc sys run tmp var/tmp var/log root home/u media/usb
chmod 1777 tmp var/tmp
for name in bin sbin lib lib64; do ln -s usr/$name $name; done
ln -s ../run var/run
nine=trans=virtio,version=9p2000.L,msize=524288
for name in usr app node; do mount -t 9p -o $nine,ro,cache=loose $name $name; done
mount -t 9p -o $nine share share
cp -a share/etc etc
mount --move /dev dev
umount /proc
exec switch_root /new /usr/lib/systemd/systemd --unit=job.service --show-status=no
