#!/bin/bash
# Builds libkemari_xen.so for the Xen of the host VM, and prints its path. Beside it, builds a copy that this Xen rejects.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
cd "$here/../../.."
folder=$PWD/cache/xen
mkdir -p "$folder"

# usage: build FILE [ADDITIONAL-SOURCE]
build() {
	# Rename the file into place, because a running host VM may have it mapped.
	bash "$here/chroot.sh" env "CFLAGS=${2:-}" sh native/xen/build.sh "$folder/$1.$$" >&2
	mv -f "$folder/$1.$$" "$folder/$1"
}

build libkemari_xen.so
build libkemari_xen-other-release.so test/host-vm/xen/other-release.c
echo "$folder/libkemari_xen.so"
