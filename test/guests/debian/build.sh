#!/bin/bash
# Builds cache/guest-debian/vmlinuz and initrd.gz: Debian with Redis and nginx, running from RAM on the test guest's
# kernel. Does nothing if the inputs are unchanged. Downloads packages only if their list changes.
# usage: build.sh [OUTPUT-FOLDER [TEST-GUEST-FOLDER]]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=${1:-$here/../../../cache/guest-debian}
guest=${2:-$here/../../../cache/guest}
# shellcheck source=test/guests/debian/base.sh
. "$here/base.sh"

say() { echo "Debian guest: $*" >&2; }

bash "$here/../small/build.sh" "$guest"
key=$(cat "$here"/* "$guest/key" | sha256sum | cut -d' ' -f1)
if [ -s "$output/vmlinuz" ] && [ -s "$output/initrd.gz" ] && [ "$(cat "$output/key" 2>/dev/null)" = "$key" ]; then
	exit 0
fi
mkdir -p "$output"
work=$(mktemp -d "$output/build.XXXXXX")
trap 'rm -rf "$work"' EXIT

debian_base "$output" "$work" redis-server,nginx-light

say "building the initrd"
root=$work/root test=$work/test
mkdir -p "$root" "$test"
tar -C "$root" --numeric-owner -xf "$debian_base"
(cd "$test" && gunzip -c "$guest/initrd.gz" | cpio --extract --quiet --make-directories)
# The guest needs no ICU collation.
rm -f "$root"/usr/lib/x86_64-linux-gnu/libicu*
mkdir -p "$root/kemari/modules" "$root/kemari/www" "$root/var/log/nginx"
cp "$test"/lib/* "$root/kemari/modules/"
install -m 755 "$test/counter" "$root/kemari/counter"
install -m 755 "$test/bin/busybox" "$root/kemari/busybox"
install -m 644 "$here/redis.conf" "$here/nginx.conf" "$root/kemari/"
install -m 755 "$here/init" "$root/init"
# A page of 1 KiB.
printf '%1023s\n' 'a page of a protected guest' >"$root/kemari/www/index.html"
(cd "$root" && find . -print0 | sort -z | cpio --null --create --format=newc --quiet) | gzip -n -6 >"$work/initrd.gz"
cp "$guest/vmlinuz" "$work/vmlinuz"
mv "$work/vmlinuz" "$work/initrd.gz" "$output/"
echo "$key" >"$output/key"
say "ready in $output ($(du -m "$output/initrd.gz" | cut -f1) MiB)"
