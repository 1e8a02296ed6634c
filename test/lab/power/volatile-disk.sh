#!/bin/bash
# Mounts a file system on a disk with a volatile write cache. A repeated call cuts the disk's power and mounts it again.
# usage: volatile-disk.sh ext4|xfs MEDIUM FOLDER
#
#   file system -> loop device -> nbdfuse -> nbdkit's cache filter -> MEDIUM
#
# Only a flush moves data from the cache to the medium.
set -euo pipefail
type=$1 medium=$2 folder=$3
PATH=/usr/sbin:/usr/bin:/sbin:/bin
case $type in
# Background commits would hide a missing flush.
ext4) format=(-E 'lazy_itable_init=0,lazy_journal_init=0') options=commit=600,errors=remount-ro ;;
# Other mount namespaces keep the file system from before the power cut.
xfs) format=() options=nouuid ;;
esac

if [ -e "$medium" ]; then
	server=$(<"$medium.pid")
	kill -KILL -- "-$server"
	while kill -0 -- "-$server" 2>/dev/null; do sleep 0.01; done
	rm "$medium.pid"
	umount --lazy --no-canonicalize "$folder"
else
	mkdir -p "$medium.fuse" "$folder"
	truncate -s 1G "$medium"
	"mkfs.$type" -q "${format[@]}" "$medium"
	fallocate --dig-holes "$medium"
fi

# nbdfuse gets its own mount namespace. It would deadlock if its exit had to unmount the file system above it.
TMPDIR=$(dirname "$medium") setsid unshare --mount nbdfuse --pidfile "$medium.pid" "$medium.fuse" \
	--command nbdkit --single --filter=cache file "$medium" cache=writeback cache-min-block-size=4096 \
	</dev/null &>"$medium.log" &
server=$!
until [ -s "$medium.pid" ]; do
	kill -0 "$server" 2>/dev/null || { cat "$medium.log" >&2 && exit 1; }
	sleep 0.01
done
device=$(nsenter --target "$server" --mount losetup --find --show "$medium.fuse/nbd")
# The kernel detaches a busy device when its last mount has gone.
trap 'losetup --detach "$device"' EXIT
mount -t "$type" -o "$options" "$device" "$folder"
