#!/bin/bash
# Entry point of the npm scripts. Checks the host, installs and builds what needs.ts lists, and runs the script.
# usage: run.sh demo|test|test-fast|test-long|bench|chaos|fuzz|setup [ARGUMENT...]
# shellcheck disable=SC2119  # only tests pass the optional arguments of the checks
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
cd "$here/../.."
# shellcheck source=test/runner/requirements.sh
. "$here/requirements.sh"
# shellcheck source=test/runner/progress.sh
. "$here/progress.sh"
# shellcheck source=test/runner/sudo.sh
. "$here/sudo.sh"

script=${1:-}
case $script in
demo | test | test-fast | test-long | bench | chaos | fuzz | setup) shift ;;
*)
	echo "usage: run.sh demo|test|test-fast|test-long|bench|chaos|fuzz|setup [ARGUMENT...]" >&2
	exit 2
	;;
esac

usage() {
	case $script in
	demo) printf '%s\n' "usage: npm run demo [-- [--json] [--container]]" \
		"Builds a two-node cluster, boots a guest, and cuts the power of its host." "" \
		"--json       Also print the results as JSON" ;;
	test) printf '%s\n' "usage: npm test [-- --container]" \
		"Runs the lint, the unit tests and failovers on QEMU and Pacemaker. For other suites, use \"npm run test:long -- SUITE\"." "" ;;
	test-fast) printf '%s\n' "usage: npm run test:fast [-- --container]" "Runs the tests that need no guest and no cluster." "" ;;
	esac
	echo "--container  Run in a Debian container, with Podman or Docker"
}

in_container=no
only_prints=no
# This loop removes --container from the arguments.
for word; do
	shift
	case $script:$word in
	*:--container) in_container=yes && continue ;;
	demo:--help | test:--help | test-fast:--help) usage && exit ;;
	demo:--json) ;;
	demo:* | test:* | test-fast:*) echo "unknown argument $word; $(usage)" >&2 && exit 2 ;;
	*:--help | test-long:--list | test-long:--status | test-long:--record-durations) only_prints=yes ;;
	esac
	set -- "$@" "$word"
done
needs_root=yes
[[ $only_prints = no && $script != fuzz ]] || needs_root=no

require_platform >&2
# A normal user's PATH lacks these directories on Debian.
PATH=$PATH:/usr/sbin:/sbin
[ "$needs_root" = no ] || is_supported_debian || in_container=yes
if [ "$in_container" = yes ]; then
	require_container_engine >&2
	echo "This command runs in a privileged Debian 12 container, with $(container_engine). It installs no package on this machine, and keeps its builds in cache/container." >&2
	exec bash "$here/container.sh" bash test/runner/run.sh "$script" "$@"
fi

find_rust
if [ "$only_prints" = yes ]; then require_node; else require_build_tools; fi >&2
if [ "$needs_root" = yes ]; then
	if ((EUID != 0)); then
		require_sudo >&2
		exec_with_sudo bash "$here/run.sh" "$script" "$@"
	fi
	require_kernel >&2
	require_memory >&2
fi
launch='exec'
if under_sudo; then
	launch=run_to_end
	keep_user_ownership
fi
# Vitest prints colours even into a pipe.
[[ -t 1 || -n ${FORCE_COLOR:-} ]] || export NO_COLOR=1

# The runner is written in TypeScript, so the npm packages come first.
mkdir -p cache/logs
step "npm packages" cache/logs/npm.log as_user bash "$here/build.sh" modules

if [ "$only_prints" = yes ]; then
	case "$script $* " in
	bench* | chaos*) node "$here/bundled.mjs" "$script" --help ;;
	fuzz*) node "$here/fuzz.mjs" check --help ;;
	*" --list "* | *" --help "*) node "$here/bundled.mjs" runner list ;;
	*" --record-durations "*) node "$here/bundled.mjs" runner record-durations ;;
	*) node "$here/bundled.mjs" runner status "$script" "$@" ;;
	esac
	exit
fi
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
require_memory "$memory_mib" >&2

progress_steps=${#targets[@]}
if ((EUID == 0)) && is_supported_debian; then
	progress_steps=$((progress_steps + 1))
	step "Debian packages" cache/logs/packages.log bash "$here/packages.sh" "${packages[@]}"
fi
declare -A titles=([build]="engine and agent" [fuzz]="fuzz targets" [measures]="benchmark programs")
for target in "${targets[@]}"; do
	command=(bash "$here/build.sh" "$target")
	[ "$target" != build ] || command=(as_user "${command[@]}")
	step "${titles[$target]:-$target image}" "cache/logs/$target.log" "${command[@]}"
done

case $script in
demo | bench | chaos) "$launch" node "$here/bundled.mjs" "$script" "$@" ;;
fuzz) "$launch" node "$here/fuzz.mjs" run "$@" ;;
setup) ;;
*) "$launch" node "$here/bundled.mjs" runner run "$script" "$@" ;;
esac
