#!/bin/bash
# Builds cache/guest-disk/disk.img: Debian on ext4 with PostgreSQL, SQLite, fio and qemu-ga. The test guest's kernel and initrd
# boot it with kemari.root=/dev/vda. Does nothing if the inputs are unchanged.
# usage: build.sh [OUTPUT-FOLDER [TEST-GUEST-FOLDER]]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=${1:-$here/../../../cache/guest-disk}
guest=${2:-$here/../../../cache/guest}
# shellcheck source=test/guests/debian/base.sh
. "$here/../debian/base.sh"

say() { echo "guest with a disk: $*" >&2; }

bash "$here/../small/build.sh" "$guest"
key=$(cat "$here"/* "$here/../debian/base.sh" "$guest/key" | sha256sum | cut -d' ' -f1)
if [ -s "$output/disk.img" ] && [ "$(cat "$output/key" 2>/dev/null)" = "$key" ]; then
	exit 0
fi
mkdir -p "$output"
work=$(mktemp -d "$output/build.XXXXXX")
trap 'rm -rf "$work"' EXIT

debian_base "$output" "$work" postgresql-15,sqlite3,fio,socat,qemu-guest-agent

say "building the file system"
root=$work/root test=$work/test
mkdir -p "$root" "$test"
tar -C "$root" --numeric-owner -xf "$debian_base"
(cd "$test" && gunzip -c "$guest/initrd.gz" | cpio --extract --quiet --make-directories)
# Remove the JIT compiler. It is half of PostgreSQL's size and helps only long queries.
rm -rf "$root"/usr/lib/x86_64-linux-gnu/libLLVM* "$root"/usr/lib/postgresql/15/lib/{llvmjit.so,bitcode} "$root"/var/lib/postgresql/15
mkdir -p "$root/kemari" "$root/dev/shm"
chmod 1777 "$root/dev/shm"
mknod -m 666 "$root/dev/null" c 1 3
mknod -m 666 "$root/dev/urandom" c 1 9
install -m 755 "$test/counter" "$root/kemari/counter"
install -m 755 "$here/init" "$root/kemari/init"
install -m 644 "$here/postgresql.conf" "$here/sqlite.conf" "$root/kemari/"
chroot "$root" /usr/bin/setpriv --reuid=postgres --regid=postgres --clear-groups /usr/lib/postgresql/15/bin/initdb \
	--pgdata=/var/lib/postgresql/data --auth=trust --encoding=UTF8 --locale=C --no-sync >"$work/initdb.log" 2>&1 ||
	{ cat "$work/initdb.log" >&2 && say "initdb has failed" && exit 1; }
truncate -s 1G "$work/disk.img"
mke2fs -q -t ext4 -L kemari -d "$root" "$work/disk.img"
mv "$work/disk.img" "$output/disk.img"
echo "$key" >"$output/key"
say "ready in $output ($(du -m "$output/disk.img" | cut -f1) MiB)"
