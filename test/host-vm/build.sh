#!/bin/bash
# Builds cache/host-vm: a Debian 13 root file system with QEMU, and the kernels of Debian 13 and Debian 12.
# Repeats only the steps whose inputs have changed.
# usage: build.sh [OUTPUT-FOLDER]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$(readlink -m "${1:-$here/../../cache/host-vm}")
root=$output/root
# shellcheck source=test/guests/debian/base.sh
. "$here/../guests/debian/base.sh"
# shellcheck source=test/host-vm/kernel.sh
. "$here/kernel.sh"

say() { echo "host VM: $*" >&2; }

packages=qemu-system-x86,qemu-utils,seabios,ovmf,ovmf-ia32,iproute2,procps,kmod,strace,busybox-static,nftables,openvswitch-switch
packages+=,nfs-kernel-server
declare -A suites=([debian-13]=trixie [debian-12]=bookworm)

mkdir -p "$output"
exec 9>"$output/lock"
flock 9
key=$(cat "$here"/{build.sh,kernel.sh,init,initrd-init} | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -f "$output/key"

if [ "$(cat "$output/packages" 2>/dev/null)" != "$packages" ]; then
	rm -rf "$root" "$output"/{packages,debian-*}
	install_debian trixie "$packages" "$root"
	echo "$packages" >"$output/packages"
fi
rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/* "$root"/usr/share/{doc,man,locale}

# kernel.sh selects the modules.
if ! cmp --silent "$here/kernel.sh" "$output/kernel.sh"; then
	rm -rf "$output"/debian-* "$root/usr/lib/modules"
	cp --remove-destination "$here/kernel.sh" "$output"
fi
for kernel in "${!suites[@]}"; do
	[ -s "$output/$kernel/vmlinuz" ] || add_kernel "$root" "${suites[$kernel]}" "$output/$kernel"
	build_initrd "$root" "$output/$kernel"
done

say "writing the disk image"
install -m 755 "$here/init" "$root/init"
# A running host VM keeps the old image open.
rm -f "$output/root.img"
mke2fs -q -t ext4 -O ^has_journal -d "$root" "$output/root.img" 4G >/dev/null
echo "$key" >"$output/key"
say "ready in $output"
