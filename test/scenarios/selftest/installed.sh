#!/bin/bash
# Installs a .deb into a disposable copy of ROOT, and runs the selftest there. Run it in private mount and network namespaces.
# usage: installed.sh ROOT DEB FOLDER
set -euo pipefail
root=$1 deb=$2 folder=$3
mkdir "$folder"/{layers,shared}
cp "$deb" "$folder/shared/kemari.deb"
mount -t tmpfs tmpfs "$folder/layers"
mkdir "$folder"/layers/{upper,work,root}
mount -t overlay -o "lowerdir=$root,upperdir=$folder/layers/upper,workdir=$folder/layers/work" overlay "$folder/layers/root"
# The root may lack packages that only a cluster needs.
# shellcheck disable=SC2016  # expanded by the inner shell
exec bash "$(dirname "$0")/../../lab/debian/enter.sh" "$folder/layers/root" "$folder/shared" -- \
	env TMPDIR="$folder/shared" sh -ec 'dpkg --force-depends --install "$TMPDIR/kemari.deb" >&2; exec kemari selftest --json'
