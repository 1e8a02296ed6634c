#!/bin/bash
# Builds cache/debian-minimal/12 and 13: new Debian installations that have only what a user needs to clone Kemari.
set -euo pipefail
cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../../.."
# shellcheck source=test/guests/debian/base.sh
. test/guests/debian/base.sh

say() { echo "minimal Debian: $*" >&2; }

mkdir -p cache/debian-minimal
declare -A suites=([12]=bookworm [13]=trixie)
for version in "${!suites[@]}"; do
	root=cache/debian-minimal/$version
	[ ! -d "$root" ] || continue
	rm -rf --one-file-system "$root.new"
	install_debian "${suites[$version]}" sudo,ca-certificates,git "$root.new"
	rm -rf "$root.new"/var/cache/apt/* "$root.new"/var/lib/apt/lists/*
	mv "$root.new" "$root"
done
