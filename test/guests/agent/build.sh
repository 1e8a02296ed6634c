#!/bin/bash
# Builds cache/guest-agent/initrd.gz: Debian's QEMU guest agent and its libraries. Append it to the small guest's initrd,
# and boot with rdinit=/init-with-agent. The package is unpacked, never installed. Does nothing if the inputs are unchanged.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$here/../../../cache/guest-agent
key=$(cat "$here"/* | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0

mkdir -p "$output"
work=$(mktemp -d "$output/build.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
download() { apt-get -qq -o APT::Sandbox::User=root download qemu-guest-agent; }
download || { apt-get -qq update && download; }
dpkg -x qemu-guest-agent_*.deb package
install -D package/usr/sbin/qemu-ga root/bin/qemu-ga
install "$here/init" root/init-with-agent
# QEMU depends on the same libraries, so this machine has them.
for library in $(ldd root/bin/qemu-ga | grep -o '/[^ ]*'); do install -D "$library" "root$library"; done
(cd root && find . -print0 | sort -z | cpio --null --create --format=newc --quiet --owner=0:0) | gzip -n -1 >../initrd.gz
echo "$key" >../key
