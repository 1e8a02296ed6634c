#!/bin/bash
# Builds cache/host-vm-systemd: the host VM with systemd, Corosync and Pacemaker. Repeats only the steps whose inputs have
# changed. KEMARI_HOST_VM names an existing host VM image to start from.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$(readlink -m "$here/../../../cache/host-vm-systemd")
base=${KEMARI_HOST_VM:-${output%/*}/host-vm}
root=$output/root
# shellcheck source=test/host-vm/packages.sh
. "$here/../packages.sh"

[ -n "${KEMARI_HOST_VM:-}" ] || bash "$here/../build.sh"
packages=(systemd-sysv dbus corosync pacemaker pacemaker-cli-utils)
contents="$(cat "$base/packages" "$base/debian-13/version") ${packages[*]}"
key=$(cat "$base/key" "$here"/{build.sh,init,kemari-job.service} | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -f "$output/key"

if [ "$(cat "$output/contents" 2>/dev/null)" != "$contents" ]; then
	echo "host VM: installing ${packages[*]}" >&2
	rm -rf "$output"
	mkdir -p "$output"
	cp -a "$base/root" "$output"
	add_packages "$root" "${packages[@]}"
	echo "$contents" >"$output/contents"
fi

# Only the suite nfs needs these services, and they would slow the boot.
rm -f "$root"/etc/systemd/system/*.wants/{nfs-*,rpcbind.*}
cp -a "$base/debian-13" "$output"
install -m 755 "$here/init" "$root/init"
install -m 644 "$here/kemari-job.service" "$root/etc/systemd/system"
rm -f "$output/root.img"
mke2fs -q -t ext4 -O ^has_journal -d "$root" "$output/root.img" 4G >/dev/null
echo "$key" >"$output/key"
