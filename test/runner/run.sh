#!/bin/bash
# Entry point of the npm scripts. Checks the host, installs and builds what needs.ts lists, and runs the script.
# usage: run.sh demo|test|test-fast|test-long|bench|chaos|fuzz|setup [ARGUMENT...]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
cd "$here/../.."
# shellcheck source=test/runner/requirements.sh
. "$here/requirements.sh"
# shellcheck source=test/runner/progress.sh
. "$here/progress.sh"

script=${1:-}
case $script in
demo | test | test-fast | test-long | bench | chaos | fuzz | setup) shift ;;
*)
	echo "usage: run.sh demo|test|test-fast|test-long|bench|chaos|fuzz|setup [ARGUMENT...]" >&2
	exit 2
	;;
esac
# A shell that was opened before rustup ran does not have this directory in PATH.
PATH=$PATH:${HOME:-/root}/.cargo/bin
# Vitest prints colours even into a pipe.
[[ -t 1 || -n ${FORCE_COLOR:-} ]] || export NO_COLOR=1

# The runner is written in TypeScript, so the npm packages come first.
# shellcheck disable=SC2119  # only tests pass a version
require_node >&2
mkdir -p cache/logs
step "npm packages" cache/logs/npm.log bash "$here/build.sh" modules

case "$script $* " in
test-long*" --list "* | test-long*" --help "*) exec node "$here/bundled.mjs" runner list ;;
test-long*" --record-durations "*) exec node "$here/bundled.mjs" runner record-durations ;;
test-long*" --status "*) exec node "$here/bundled.mjs" runner status "$script" "$@" ;;
esac
needs=$(node "$here/bundled.mjs" runner needs "$script" "$@")
{
	read -r memory_mib
	read -ra packages
	read -ra targets
	read -r KEMARI_BUILT_TREE
} <<<"$needs"
export KEMARI_BUILT_TREE
if [ "$script" = fuzz ]; then
	fuzzed=$(node "$here/fuzz.mjs" check "$@")
	[ "$fuzzed" != agent ] || targets=()
fi
needs_lab=no
((memory_mib == 0)) || needs_lab=yes
requirements "$PWD" "$needs_lab" "$memory_mib" >&2 || exit 1

progress_steps=$((${#targets[@]} + (EUID == 0)))
((EUID != 0)) || step "Debian packages" cache/logs/packages.log bash "$here/packages.sh" "${packages[@]}"
declare -A titles=([build]="engine and agent" [fuzz]="fuzz targets" [measures]="benchmark programs")
for target in "${targets[@]}"; do
	step "${titles[$target]:-$target image}" "cache/logs/$target.log" bash "$here/build.sh" "$target"
done

case $script in
demo | bench | chaos) exec node "$here/bundled.mjs" "$script" "$@" ;;
fuzz) exec node "$here/fuzz.mjs" run "$@" ;;
setup) ;;
*) exec node "$here/bundled.mjs" runner run "$script" "$@" ;;
esac
