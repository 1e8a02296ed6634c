#!/bin/bash
# Builds cache/host-vm-systemd: the host VM with systemd, Corosync and Pacemaker. Repeats only the steps whose inputs have
# changed. KEMARI_HOST_VM names an existing host VM image to start from.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$(readlink -m "$here/../../../cache/host-vm-systemd")
base=${KEMARI_HOST_VM:-${output%/*}/host-vm}
root=$output/root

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
	cp /etc/{resolv.conf,hosts} "$root/etc"
	proxy=
	eval "$(apt-config shell proxy Acquire::http::Proxy)"
	[ -z "$proxy" ] || export http_proxy=$proxy
	# No service may start on this machine.
	printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d"
	# /proc is read-only, because package triggers would otherwise apply their sysctl settings to this machine.
	DEBIAN_FRONTEND=noninteractive unshare --pid --fork --mount-proc --root "$root" sh -ec \
		'mount -o remount,bind,ro /proc && apt-get -qq update && apt-get -qq install -o Dpkg::Options::=--force-unsafe-io --no-install-recommends "$@"' sh "${packages[@]}"
	rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/*
	echo "$contents" >"$output/contents"
fi

cp -a "$base/debian-13" "$output"
install -m 755 "$here/init" "$root/init"
install -m 644 "$here/kemari-job.service" "$root/etc/systemd/system"
rm -f "$output/root.img"
mke2fs -q -t ext4 -O ^has_journal -d "$root" "$output/root.img" 4G >/dev/null
echo "$key" >"$output/key"
