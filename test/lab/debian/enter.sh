#!/bin/bash
# Pivots the current mount namespace to a root from build.sh and runs COMMAND. Bind-mounts each FOLDER from the host,
# typically the checkout and the temporary directory.
# usage: enter.sh ROOT FOLDER... -- COMMAND...
set -eu
root=$1
shift
mount --bind "$root" "$root"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
for folder in proc sys dev; do mount --rbind "/$folder" "$root/$folder"; done
while [ "$1" != -- ]; do
	mkdir -p "$root$1"
	mount --bind "$1" "$root$1"
	shift
done
shift
cd "$root"
pivot_root . mnt
umount --lazy /mnt
cd /
exec "$@"
