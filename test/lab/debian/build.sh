#!/bin/bash
# Builds cache/debian-SUITE: a root file system for test hosts, with that release's cluster stack, QEMU and Node.js.
# Does nothing if the inputs are unchanged.
# usage: build.sh SUITE
set -euo pipefail
suite=$1
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$here/../../../cache/debian-$suite
# shellcheck source=test/guests/debian/base.sh
. "$here/../../guests/debian/base.sh"

say() { echo "hosts with $suite: $*" >&2; }

packages=(
	corosync corosync-qdevice corosync-qnetd pacemaker pacemaker-cli-utils pacemaker-resource-agents pcs resource-agents libxml2-utils
	qemu-system-x86 qemu-utils seabios swtpm nftables iproute2 util-linux procps strace nodejs
	# debootstrap does not resolve virtual packages.
	python3-cffi-backend dbus
)
key=$(cat "$here"/* "$here/../../guests/debian/base.sh" | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0

rm -rf "$output"
mkdir -p "$output"
trap 'rm -rf "$output"' EXIT
install_debian "$suite" "$(IFS=, && echo "${packages[*]}")" "$output/root"
rm -rf "$output"/root/var/cache/apt/* "$output"/root/var/lib/apt/lists/*
echo "$key" >"$output/key"
trap - EXIT
say "ready in $output ($(du -sm "$output/root" | cut -f1) MiB)"
