#!/usr/bin/env bash
# Checks the dependencies. A check that cannot run prints the reason and exits with 77.
# usage: dependencies.sh policy|crate-advisories|npm-advisories|install
set -euo pipefail
cd "$(dirname "$0")/../.."

version=0.19.0
prefix=$PWD/cache/cargo-deny-$version
program=$prefix/bin/cargo-deny

skip() {
  echo "skipped: $*"
  exit 77
}

# Debian 12 has no cargo-deny. conda-forge's build saves a compilation, for which `npm test` has no time.
download() {
  [[ -x $program ]] ||
    { command -v micromamba >/dev/null && micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "cargo-deny=$version"; }
}

require_deny() {
  download || skip "cargo-deny is not installed: run bash packaging/build/dependencies.sh install"
  cd native
}

case ${1:-} in
  install)
    download || (cd native && cargo install --locked --root "$prefix" "cargo-deny@$version")
    ;;
  policy)
    require_deny
    "$program" --locked check licenses sources bans
    ;;
  crate-advisories)
    require_deny
    GIT_TERMINAL_PROMPT=0 timeout 30 "$program" fetch db >/dev/null 2>&1 || skip "the RustSec advisory database is unreachable"
    "$program" --locked check --disable-fetch advisories
    ;;
  npm-advisories)
    report=$(npm audit --loglevel=warn --fetch-retries=0 --fetch-timeout=30000 2>&1) && exit
    [[ $report != *"audit endpoint returned an error"* ]] || skip "npm's advisory database is unreachable"
    echo "$report"
    exit 1
    ;;
  *)
    echo "usage: dependencies.sh policy|crate-advisories|npm-advisories|install" >&2
    exit 2
    ;;
esac
