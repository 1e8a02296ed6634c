#!/bin/bash
# Builds each earlier release from git history into cache/previous-release/VERSION. Skips the builds that exist.
# Without a release's commit, as in a shallow clone, the tests that need it are skipped.
# usage: build-previous.sh [--last]
set -euo pipefail
project=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../../..

# usage: build VERSION COMMIT
build() (
	commit=$2
	output=$project/cache/previous-release/$1
	key="$commit $(node --version)"
	[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0
	rm -rf "$output"
	if ! git -C "$project" cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "release $1: commit $commit is not in this checkout; run git fetch --unshallow" >&2
		exit 0
	fi

	mkdir -p "$output"
	git -C "$project" archive "$commit" | tar -x -C "$output"
	cd "$output"
	# Cargo reuses the dependencies that both releases share.
	if [ -d "$project/native/target/release" ]; then
		mkdir native/target
		cp -a "$project/native/target/release" native/target/
		(cd native && cargo clean --release --locked -p kemari-engine -p kemari-preload -p kemari-guest-clock)
	fi
	npm ci --no-audit --no-fund
	npm run build
	# The tests need only the installer and what it installs.
	find . -mindepth 1 -maxdepth 1 ! -name dist ! -name packaging -exec rm -rf {} +
	echo "$key" >key
)

build 0.7.0 48b17051
[ "${1:-}" != --last ] || exit 0
build 0.6.0 a01a5106
build 0.5.0 7093b9dc
build 0.4.0 b29e199c
build 0.3.0 36a23c8
build 0.2.0 67ef428
build 0.1.0 be195c3
