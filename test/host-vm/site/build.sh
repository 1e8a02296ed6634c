#!/bin/bash
# Builds cache/host-vm-site: Debian 12 with systemd and the packages that the tutorial installs.
# Repeats only the steps whose inputs have changed.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$(readlink -m "$here/../../../cache/host-vm-site")
root=$output/root
# shellcheck source=test/guests/debian/base.sh
. "$here/../../guests/debian/base.sh"
# shellcheck source=test/host-vm/kernel.sh
. "$here/../kernel.sh"
# shellcheck source=test/host-vm/packages.sh
. "$here/../packages.sh"

say() { echo "host VM: $*" >&2; }

packages=(
	systemd-sysv dbus kmod procps busybox-static iproute2 iputils-ping nftables ifupdown bridge-utils openssh-server
	corosync corosync-qdevice corosync-qnetd pacemaker pacemaker-cli-utils pcs qemu-system-x86 qemu-utils seabios
)

mkdir -p "$output"
exec 9>"$output/lock"
flock 9
key=$(cat "$here"/{build.sh,init,configure.sh} "$here"/../{kernel.sh,initrd-init} | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -f "$output/key"

if [ "$(cat "$output/packages" 2>/dev/null)" != "${packages[*]}" ]; then
	rm -rf "$root" "$output"/{packages,kernel}
	install_debian bookworm debian-archive-keyring "$root"
	say "installing ${packages[*]}"
	add_packages "$root" "${packages[@]}"
	# The hosts install sbd themselves, at the manual's step, because its package changes how Corosync starts.
	mkdir -p "$root/var/local/debian/partial"
	add_packages "$root" --download-only -o Dir::Cache::archives=/var/local/debian sbd
	echo "${packages[*]}" >"$output/packages"
fi
[ -s "$output/kernel/vmlinuz" ] || add_kernel "$root" bookworm "$output/kernel"
build_initrd "$root" "$output/kernel"
bash "$here/configure.sh" "$root"
install -m 755 "$here/init" "$root/init"

say "writing the disk image"
# A running host VM keeps the old image open. The hosts lose power, so the file system needs its journal.
rm -f "$output/root.img"
mke2fs -q -t ext4 -d "$root" "$output/root.img" 8G >/dev/null
echo "$key" >"$output/key"
say "ready in $output"
