#!/bin/bash
# Builds the guest of the libvirt suite: Debian with systemd, GRUB, sshd and qemu-guest-agent in one qcow2 image.
# The image boots with BIOS, and with UEFI under Secure Boot. The build needs no loop device.
# Output: disk.qcow2, the SSH key of root (id_ed25519) and the guest's host key (known_hosts).
# The script does nothing if its inputs are unchanged. It downloads the packages again only if their list changes.
# usage: build.sh [OUTPUT-DIRECTORY]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
output=${1:-$here/../../../cache/guest-libvirt}
# shellcheck source=test/guests/debian/base.sh
. "$here/../debian/base.sh"

packages=(
	linux-image-amd64 initramfs-tools zstd systemd-sysv dbus udev ifupdown iproute2 openssh-server qemu-guest-agent
	grub-pc-bin grub-efi-amd64-signed shim-signed efibootmgr
)
# The first MiB holds the partition table and GRUB's BIOS core image.
esp_start_mib=1 esp_mib=31 root_mib=992
root_start_mib=$((esp_start_mib + esp_mib))

say() { echo "libvirt guest: $*" >&2; }

# The mounts are private, so they disappear even if the build is killed.
in_guest() { unshare --mount --pid --fork --root="$root" --mount-proc "$@"; }

# Installs the packages into the tar archive $base.
build_base() {
	install_debian "$release" apt "$root"
	mkdir -p "$root/etc/initramfs-tools/conf.d"
	# A small initramfs shortens each boot under TCG.
	printf 'MODULES=list\nRESUME=none\nFSTYPE=ext4\n' >"$root/etc/initramfs-tools/conf.d/small"
	printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d"
	say "installing ${packages[*]}"
	if ! in_guest env DEBIAN_FRONTEND=noninteractive INITRD=No \
		apt-get install -y --no-install-recommends -o DPkg::Options::=--force-unsafe-io "${packages[@]}" >"$work/apt.log" 2>&1; then
		tail -n 20 "$work/apt.log" >&2
		say "failed to install the packages; see the output of apt-get above"
		exit 1
	fi
	# The test cluster keeps each copy of the image in RAM. Remove large files that a VM does not use.
	rm -rf "$root"/usr/share/{doc,man,info,locale} "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/* \
		"$root"/usr/lib/modules/*/kernel/drivers/{gpu/drm/{amd,i915,nouveau,radeon},infiniband,media,net/wireless,staging} \
		"$root"/usr/sbin/policy-rc.d "$root"/etc/ssh/ssh_host_*
	tar -C "$root" --numeric-owner -cf "$work/base.tar" .
	rm -rf "$root" "$output"/base-*.tar
	mv "$work/base.tar" "$base"
}

configure() {
	local version
	version=$(ls "$root/usr/lib/modules")
	echo debian >"$root/etc/hostname"
	: >"$root/etc/resolv.conf"
	install -m 644 "$here/fstab" "$root/etc/"
	install -m 644 "$here/interfaces" "$root/etc/network/"
	install -D -m 644 "$here/grub.cfg" "$root/boot/grub/grub.cfg"
	mkdir -p "$root/boot/efi"
	# Under TCG on a busy machine, udev can take longer than the default of 90 s. The boot would end in emergency mode.
	echo DefaultDeviceTimeoutSec=10min >>"$root/etc/systemd/system.conf"
	rm -f "$root"/etc/systemd/system/timers.target.wants/*
	printf '%s\n' virtio_pci virtio_blk ext4 >>"$root/etc/initramfs-tools/modules"
	in_guest depmod "$version"
	in_guest update-initramfs -c -k "$version" >/dev/null
	ln -sf "boot/initrd.img-$version" "$root/initrd.img"
}

generate_ssh_keys() {
	ssh-keygen -q -t ed25519 -N '' -C '' -f "$root/etc/ssh/ssh_host_ed25519_key"
	echo "* $(cat "$root/etc/ssh/ssh_host_ed25519_key.pub")" >"$work/known_hosts"
	ssh-keygen -q -t ed25519 -N '' -C '' -f "$work/id_ed25519"
	install -D -m 600 "$work/id_ed25519.pub" "$root/root/.ssh/authorized_keys"
}

# By default, GRUB's boot sector loads the core image from the sectors that follow it.
install_bios_loader() {
	cp -r "$root/usr/lib/grub/i386-pc" "$root/boot/grub/"
	dd if="$root/boot/grub/i386-pc/boot.img" of="$disk" bs=440 count=1 conv=notrunc status=none
	in_guest grub-mkimage --format=i386-pc --prefix='(,msdos2)/boot/grub' biosdisk part_msdos ext2 >"$work/core.img"
	dd if="$work/core.img" of="$disk" bs=512 seek=1 conv=notrunc status=none
}

# On the first boot, shim's fallback loader (fbx64.efi) creates the boot entry "debian".
install_uefi_loader() {
	local efi=$work/EFI shim=$root/usr/lib/shim
	mkdir -p "$efi"/{BOOT,debian}
	cp "$shim/shimx64.efi.signed" "$efi/BOOT/BOOTX64.EFI"
	cp "$shim/fbx64.efi.signed" "$efi/BOOT/fbx64.efi"
	cp "$shim/shimx64.efi.signed" "$efi/debian/shimx64.efi"
	cp "$shim/BOOTX64.CSV" "$here/grub.cfg" "$efi/debian/"
	cp "$root/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" "$efi/debian/grubx64.efi"
	mkfs.vfat -C "$work/esp" $((esp_mib * 1024)) >/dev/null
	mcopy -s -i "$work/esp" "$efi" ::
	dd if="$work/esp" of="$disk" bs=1M seek="$esp_start_mib" conv=notrunc,sparse status=none
}

key=$(cat "$here"/* "$here/../debian/base.sh" | sha256sum | cut -d' ' -f1)
if [ -s "$output/disk.qcow2" ] && [ "$(cat "$output/key" 2>/dev/null)" = "$key" ]; then
	exit 0
fi
mkdir -p "$output"
work=$(mktemp -d "$output/build.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root disk=$work/disk.raw

base=$output/base-$(echo "$release ${packages[*]}" | sha256sum | cut -c1-16).tar
[ -s "$base" ] || build_base

say "building the disk image"
mkdir "$root"
tar -C "$root" --numeric-owner -xf "$base"
configure
generate_ssh_keys
truncate --size=$((root_start_mib + root_mib))M "$disk"
sfdisk --quiet --no-tell-kernel "$disk" <<TABLE
label: dos
start=${esp_start_mib}MiB, size=${esp_mib}MiB, type=ef
start=${root_start_mib}MiB, size=${root_mib}MiB, type=83, bootable
TABLE
install_bios_loader
install_uefi_loader
mkfs.ext4 -q -F -L root -d "$root" -E "offset=$((root_start_mib << 20)),lazy_itable_init=0,nodiscard" "$disk" "${root_mib}M"
qemu-img convert -f raw -O qcow2 "$disk" "$work/disk.qcow2"
mv "$work"/{disk.qcow2,id_ed25519,known_hosts} "$output/"
echo "$key" >"$output/key"
say "ready in $output ($(du -m "$output/disk.qcow2" | cut -f1) MiB)"
