#!/bin/bash
# Builds cache/guest-tpm/vmlinuz and initrd.gz: the test guest with this machine's tpm2-tools and cryptsetup, and the script
# `luks`. Does nothing if the inputs are unchanged.
# usage: build.sh [OUTPUT-FOLDER [TEST-GUEST-FOLDER]]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=${1:-$here/../../../cache/guest-tpm}
guest=${2:-$here/../../../cache/guest}
# tpm2 loads the last file at run time.
programs=(/usr/bin/tpm2 /sbin/cryptsetup /usr/lib/x86_64-linux-gnu/libtss2-tcti-device.so.0)

bash "$here/../small/build.sh" "$guest"
key=$(cat "$here"/* "$guest/key" "${programs[@]}" | sha256sum | cut -d' ' -f1)
if [ -s "$output/initrd.gz" ] && [ "$(cat "$output/key" 2>/dev/null)" = "$key" ]; then
	exit 0
fi
mkdir -p "$output"
work=$(mktemp -d "$output/build.XXXXXX")
trap 'rm -rf "$work"' EXIT

root=$work/root
mkdir -p "$root"/{run/cryptsetup,tmp}
mapfile -t libraries < <(ldd "${programs[@]}" | grep -o '/[^ ]* (' | cut -d' ' -f1 | sort -u)
for file in "${programs[@]}" "${libraries[@]}"; do
	install -D "$file" "$root$file"
done
install -D "$here/luks" "$root/bin/luks"
# Linux unpacks concatenated archives in order.
cp "$guest/initrd.gz" "$guest/vmlinuz" "$work/"
(cd "$root" && find . -print0 | sort -z | cpio --null --create --format=newc --quiet --owner=0:0) | gzip -n -1 >>"$work/initrd.gz"
mv "$work/vmlinuz" "$work/initrd.gz" "$output/"
echo "$key" >"$output/key"
echo "guest with TPM tools: ready in $output" >&2
