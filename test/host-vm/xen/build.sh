#!/bin/bash
# Builds cache/host-vm-xen: the Debian 13 test host with Xen, its headers and a compiler. Repeats only the steps whose
# inputs have changed.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
project=$(readlink -f "$here/../../..")
base=$project/cache/debian-trixie
output=$project/cache/host-vm-xen
root=$output/root
# shellcheck source=test/guests/debian/base.sh
. "$project/test/guests/debian/base.sh"
# shellcheck source=test/host-vm/kernel.sh
. "$here/../kernel.sh"
# shellcheck source=test/host-vm/packages.sh
. "$here/../packages.sh"

say() { echo "Xen host VM: $*" >&2; }

packages=(
	xen-hypervisor-amd64 xen-utils-4.20 xenstore-utils qemu-system-xen libxen-dev
	gcc libc6-dev make qemu-utils ipxe-qemu kmod strace busybox-static nftables zstd
	grub-common grub-pc-bin dpkg-dev nfs-kernel-server
)

# Prints the ELF image in a bzImage. Its position is in the setup header; see Linux's Documentation/arch/x86/boot.rst.
# usage: extract_vmlinux BZIMAGE
extract_vmlinux() {
	local sectors offset length
	sectors=$(od -An -tu1 -j $((0x1f1)) -N1 "$1")
	read -r offset length < <(od -An -tu4 -j $((0x248)) -N8 "$1")
	# The last four bytes hold the uncompressed size.
	dd if="$1" iflag=skip_bytes,count_bytes skip=$(((sectors + 1) * 512 + offset)) count=$((length - 4)) bs=1M status=none |
		chroot "$root" zstd --decompress
}

bash "$project/test/lab/debian/build.sh" trixie
mkdir -p "$output"
exec 9>"$output/lock"
flock 9
contents="$(cat "$base/key") ${packages[*]}"
key=$(cat "$base/key" "$here/build.sh" "$here"/../{kernel.sh,init,initrd-init} | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -f "$output/key"

if [ "$(cat "$output/contents" 2>/dev/null)" != "$contents" ]; then
	say "installing ${packages[*]}"
	rm -rf "$root" "$output"/{contents,xen}
	cp -a "$base/root" "$root"
	add_packages "$root" "${packages[@]}"
	echo "$contents" >"$output/contents"
fi

[ -s "$output/xen/vmlinuz" ] || add_kernel "$root" trixie "$output/xen"
build_initrd "$root" "$output/xen"
# QEMU's Multiboot loader does not decompress Xen. Xen would decompress the kernel, but slowly under the emulator.
gzip --decompress --stdout "$root"/boot/xen-4.*-amd64.gz >"$output/xen/hypervisor"
extract_vmlinux "$output/xen/vmlinuz" >"$output/xen/vmlinux"

say "writing the disk image"
install -m 755 "$here/../init" "$root/init"
# The init loads this module, which cannot work in dom0.
echo 'install kvm_amd /bin/true' | install -D -m 644 /dev/stdin "$root/etc/modprobe.d/no-kvm.conf"
# A running host VM keeps the old image open.
rm -f "$output/root.img"
mke2fs -q -t ext4 -O ^has_journal -d "$root" "$output/root.img" 4G >/dev/null
echo "$key" >"$output/key"
say "ready in $output"
