#!/bin/bash
# Builds cache/guest-stress/vmlinuz and initrd.gz: the test guest with this machine's stress-ng.
# Does nothing if the inputs are unchanged.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
guest=$here/../../../cache/guest output=$here/../../../cache/guest-stress
program=/usr/bin/stress-ng

bash "$here/../small/build.sh" "$guest"
key=$(cat "$here"/* "$guest/key" "$program" | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -rf "$output"

for file in "$program" $(ldd "$program" | grep -o '/[^ ]*'); do install -D "$file" "$output/root$file"; done
# Linux unpacks concatenated archives in order.
cp "$guest/initrd.gz" "$guest/vmlinuz" "$output"
(cd "$output/root" && find . | sort | cpio --create --format=newc --quiet --owner=0:0) | gzip -n -1 >>"$output/initrd.gz"
rm -rf "${output:?}/root"
echo "$key" >"$output/key"
