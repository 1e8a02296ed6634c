# shellcheck shell=bash
# Adds a Debian kernel to the root file system of a host VM. The caller must source test/guests/debian/base.sh and define `say`.

# Downloads the generic kernel package of SUITE to FOLDER/kernel.deb. Leaves this machine's apt state unchanged.
# usage: download_kernel ROOT SUITE FOLDER
download_kernel() {
	local root=$1 suite=$2 folder=$3 mirror package
	mirror=$(mirror)
	mkdir -p "$folder/lists/partial"
	echo "deb [signed-by=$root/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} $suite main" >"$folder/sources.list"
	local options=(
		-qq -o "Dir::Etc::SourceList=$folder/sources.list" -o Dir::Etc::SourceParts=/nonexistent -o "Dir::State::Lists=$folder/lists"
		-o Dir::State::Status=/dev/null -o "Dir::Cache=$folder" -o Acquire::Languages=none -o APT::Sandbox::User=root
	)
	apt-get "${options[@]}" update
	package=$(apt-cache "${options[@]}" depends linux-image-amd64 | awk '/Depends: linux-image-/ { print $2 }')
	say "downloading $package"
	(cd "$folder" && apt-get "${options[@]}" download "$package" && mv "$package"_*.deb kernel.deb)
}

# Unpacks the kernel of SUITE into ROOT, and copies it to OUTPUT/vmlinuz. The package is not installed, because it would
# pull in initramfs-tools and udev.
# usage: add_kernel ROOT SUITE OUTPUT
add_kernel() {
	local root=$1 suite=$2 output=$3 version
	local work=$output/download
	download_kernel "$root" "$suite" "$work"
	dpkg-deb --fsys-tarfile "$work/kernel.deb" |
		tar -C "$work" -x --exclude='*/kernel/'{sound,drivers/{gpu,iio,infiniband/{hw,ulp},media,scsi,staging,usb,net/{ethernet,wireless}}}
	version=$(basename "$work"/boot/vmlinuz-*)
	version=${version#vmlinuz-}
	mkdir -p "$root/usr/lib/modules"
	rm -rf "$root/usr/lib/modules/$version"
	mv "$(find "$work" -type d -path "*/lib/modules/$version")" "$root/usr/lib/modules/"
	chroot "$root" depmod "$version"
	echo "$version" >"$output/version"
	mv "$work/boot/vmlinuz-$version" "$output/vmlinuz"
	rm -rf "$work"
}

# Writes OUTPUT/initrd, which mounts /dev/vda and starts the program that the kernel parameter root_init= names.
# ROOT must contain busybox-static and the kernel from add_kernel.
# usage: build_initrd ROOT OUTPUT
build_initrd() {
	local root=$1 output=$2 number=10 module
	local work=$output/initrd.d
	rm -rf "$work"
	mkdir -p "$work"/{dev,proc,root}
	cp "$root/usr/bin/busybox" "$work"
	install -m 755 "$(dirname "${BASH_SOURCE[0]}")/initrd-init" "$work/init"
	chroot "$root" modprobe --set-version "$(cat "$output/version")" --all --show-depends virtio_pci virtio_blk crc32c_generic ext4 |
		awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
		while read -r module; do
			# The numbers keep the load order. With --force, xz copies an uncompressed module.
			xz --decompress --stdout --force "$root$module" >"$work/$number.ko"
			number=$((number + 1))
		done
	(cd "$work" && find . | cpio --quiet --create --format=newc) >"$output/initrd"
	rm -rf "$work"
}
