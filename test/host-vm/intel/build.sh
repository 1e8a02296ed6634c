#!/bin/bash
# Builds cache/host-vm-intel: Debian 13's Bochs, and a CD that boots the host VM's root file system in it.
# Does nothing if the inputs are unchanged. KEMARI_HOST_VM names an existing host VM image to start from.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=$(readlink -m "$here/../../../cache/host-vm-intel")
base=${KEMARI_HOST_VM:-${output%/*}/host-vm}
root=$base/root work=$output/work
# shellcheck source=test/guests/debian/base.sh
. "$here/../../guests/debian/base.sh"
# shellcheck source=test/host-vm/kernel.sh
. "$here/../kernel.sh"

say() { echo "Intel host VM: $*" >&2; }

[ -n "${KEMARI_HOST_VM:-}" ] || bash "$here/../build.sh"
key=$(cat "$base/key" "$here"/{build.sh,init,isolinux.cfg} | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -rf "$output"
mkdir -p "$work"/{cd,initrd/root,kernel}

say "downloading Bochs"
bash "$here/../download.sh" "$root" "$work" bochs bochs-term bochsbios vgabios isolinux syslinux-common
for package in "$work"/archives/*.deb; do dpkg-deb --extract "$package" "$output/bochs"; done

# Bochs has no virtio, and the host VM's image lacks the modules for an IDE disk.
download_kernel "$root" trixie "$work/kernel"
dpkg-deb --extract "$work/kernel/kernel.deb" "$work/kernel"
version=$(ls "$work/kernel/usr/lib/modules")
depmod --basedir "$work/kernel/usr" "$version" 2>/dev/null
mapfile -t modules < <(modprobe --dirname "$work/kernel/usr" --set-version "$version" --ignore-install --all --show-depends \
	ata_piix sd_mod crc32c_generic ext4 tun bridge kvm_intel | awk '$1 == "insmod" && !seen[$2]++ { print $2 }')
# The numbers keep the load order.
for index in "${!modules[@]}"; do
	xz --decompress --stdout "${modules[index]}" >"$work/initrd/$((index + 10))-$(basename "${modules[index]}" .xz)"
done
install "$root/usr/bin/busybox" "$here/init" "$work/initrd"
(cd "$work/initrd" && find . | cpio --quiet --create --format=newc) >"$work/cd/initrd"

cp "$work/kernel/boot/vmlinuz-$version" "$work/cd/vmlinuz"
cp "$here/isolinux.cfg" "$output"/bochs/usr/lib/{ISOLINUX/isolinux.bin,syslinux/modules/bios/ldlinux.c32} "$work/cd"
xorrisofs -quiet -b isolinux.bin -no-emul-boot -boot-load-size 4 -boot-info-table -o "$output/boot.iso" "$work/cd"
rm -rf "$work"
echo "$key" >"$output/key"
say "ready in $output"
