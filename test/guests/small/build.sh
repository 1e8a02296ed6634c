#!/bin/bash
# Builds the test guest: cache/guest/vmlinuz (Debian 12's cloud kernel, unpacked, never installed) and
# cache/guest/initrd.gz (busybox, the modules of its devices and the power button, init, the
# service, the clock watcher). Does nothing when the inputs have not changed.
# usage: build.sh [OUTPUT-FOLDER [KERNEL-METAPACKAGE]]
set -Eeuo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
# shellcheck source=test/guests/debian/base.sh
. "$here/../debian/base.sh"
output=$(readlink -m "${1:-$here/../../../cache/guest}")
metapackage=${2:-linux-image-cloud-amd64}
# In load order.
modules=(
	virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci failover net_failover virtio_net e1000
	rng-core virtio-rng button evdev virtio_blk
)
# Loaded only when kemari.modules= names them, so that other guests boot quickly.
optional_modules=(
	virtio_scsi ahci ata_piix sd_mod sr_mod e1000e 8139cp pcnet32 xhci-pci uhci-hcd usb-storage usbhid hid-generic
	virtio_console i6300esb ib700wdt lpc_ich iTCO_wdt pvpanic-mmio pvpanic-pci efivarfs 8021q
	dm-crypt xts ecb xen-netfront xen-blkfront bridge veth hv_vmbus
)

say() { echo "guest: $*" >&2; }
trap 'say "line $LINENO of $0 failed: $BASH_COMMAND"' ERR

key=$( (echo "$metapackage" && cat "$here/build.sh" "$here/init" "$here"/*.[ch] "$here"/clock/*.c) | sha256sum | cut -d' ' -f1)
if [ -s "$output/vmlinuz" ] && [ -s "$output/initrd.gz" ] && [ "$(cat "$output/key" 2>/dev/null)" = "$key" ]; then
	exit 0
fi
mkdir -p "$output"
work=$(mktemp -d "$output/build.XXXXXX")
trap 'rm -rf "$work"' EXIT

# Download as root: apt's sandbox user cannot write to this directory and would print a warning.
apt=(-qq -o APT::Sandbox::User=root)
# The guest has the same kernel on every host. Another release gets it through private package lists.
host_release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
if [ "$host_release" != "$release" ]; then
	url=$(release=$host_release mirror)
	mkdir -p "$work/lists/partial"
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${url:-http://deb.debian.org/debian} $release main" >"$work/sources.list"
	apt+=(
		-o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=/nonexistent -o "Dir::State::Lists=$work/lists"
		-o Dir::State::Status=/dev/null -o "Dir::Cache=$work" -o Acquire::Languages=none
	)
fi

# Prints nothing if apt does not know the metapackage.
kernel_package() { apt-cache "${apt[@]}" depends "$metapackage" 2>/dev/null | awk '/Depends: linux-image-/ { print $2; exit }' || true; }
package=$(kernel_package)
if [ -z "$package" ]; then
	say "apt has no package lists: updating them"
	apt-get "${apt[@]}" update
	package=$(kernel_package)
fi
[ -n "$package" ] || { say "apt does not know $metapackage: check /etc/apt/sources.list"; exit 1; }

say "downloading $package"
download() { (cd "$work" && apt-get "${apt[@]}" download "$package"); }
if ! download 2>"$work/apt.log"; then
	say "the package lists are old: updating them"
	apt-get "${apt[@]}" update
	package=$(kernel_package)
	download
fi
dpkg -x "$work/$package"_*.deb "$work/kernel"

say "building the initrd"
root=$work/root
mkdir -p "$root"/{bin,dev,lib,proc,sys}
gcc -std=gnu11 -Wall -Wextra -Werror -O2 -static -s -o "$root/counter" "$here"/*.c
gcc -std=gnu11 -Wall -Wextra -Werror -O2 -static -s -o "$root/clock" "$here/clock/clock.c"
install -m 755 /bin/busybox "$root/bin/busybox"
install -m 755 "$here/init" "$root/init"
for module in "${modules[@]}"; do
	file=$(find "$work/kernel/lib/modules" -name "$module.ko" -print -quit)
	# Skip drivers that are built in or absent. The cloud kernel omits drivers for physical devices.
	[ -n "$file" ] || continue
	cp "$file" "$root/lib/"
	echo "$module" >>"$root/lib/order"
done
# Copies a module and its dependencies, and prints their names in load order.
copy_module() {
	local file dependency
	file=$(find "$work/kernel/lib/modules" -name "${1//[-_]/[-_]}.ko" -print -quit)
	[ -n "$file" ] || return 0
	for dependency in $(tr '\0' '\n' <"$file" | sed -n 's/^depends=//p' | tr , ' '); do
		copy_module "$dependency"
	done
	cp "$file" "$root/lib/"
	basename "$file" .ko
}
for module in "${optional_modules[@]}"; do
	copy_module "$module" >"$root/lib/$module.order"
done
(cd "$root" && find . -print0 | sort -z | cpio --null --create --format=newc --quiet --owner=0:0) | gzip -n -1 >"$work/initrd.gz"
cp "$work"/kernel/boot/vmlinuz-* "$work/vmlinuz"
mv "$work/vmlinuz" "$work/initrd.gz" "$output/"
echo "$key" >"$output/key"
say "ready in $output"
