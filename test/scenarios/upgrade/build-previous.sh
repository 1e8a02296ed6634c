#!/bin/bash
# Builds the last release from git history into cache/previous-release/VERSION, unless that build exists.
# Without the release's commit, as in a shallow clone, the tests that need it are skipped.
set -euo pipefail
project=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../../..

version=0.8.0
commit=eeaafbe8
output=$project/cache/previous-release/$version
key="$commit $(node --version)"
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
rm -rf "$output"
if ! git -C "$project" cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "release $version: commit $commit is not in this checkout; run git fetch --unshallow" >&2
	exit 0
fi

mkdir -p "$output"
# With the times of the commit, Cargo would take the copied build of a workspace crate as current.
git -C "$project" archive "$commit" | tar -x --touch -C "$output"
cd "$output"
# Cargo reuses the dependencies that both releases share.
if [ -d "$project/native/target/release" ]; then
	mkdir native/target
	cp -a "$project/native/target/release" native/target/
fi
npm ci --no-audit --no-fund
npm run build
# The tests need only the installer and what it installs.
find . -mindepth 1 -maxdepth 1 ! -name dist ! -name packaging -exec rm -rf {} +
echo "$key" >key
