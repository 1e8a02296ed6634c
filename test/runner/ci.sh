#!/bin/bash
# The steps of .github/workflows/tests.yml. A step that runs guests fails without KVM, unless --host-vm is given.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
cd "$here/../.."
# shellcheck source=test/runner/requirements.sh
. "$here/requirements.sh"

usage() {
	cat >&2 <<-END
		usage: ci.sh [--host-vm] STEP
		  suites       prints the names of the long suites as a JSON array
		  test         runs npm test
		  advisories   looks up security advisories for the crates and the npm packages
		  suite NAME   runs a long suite
		  selftest     runs kemari selftest, and writes cache/reports/selftest.json
		  bench        runs the KVM benchmark, and writes cache/bench/bench.json
		With --host-vm, a machine without KVM runs the KVM suites, the selftest and the benchmark in the host VM.
	END
	exit 2
}

may_emulate=no
[ "${1:-}" != --host-vm ] || { may_emulate=yes && shift; }

check_kvm() { [ "$may_emulate" = yes ] || require_kvm >&2; }

selftest() {
	local report=cache/reports/selftest.json
	rm -f "$report"
	# The host VM has no compiler and no network, so it uses this machine's build.
	[ -n "${KEMARI_IN_HOST_VM:-}" ] || bash "$here/run.sh" setup
	require_kvm >/dev/null || exec bash test/host-vm/run.sh -- bash "$here/ci.sh" selftest
	mkdir -p cache/reports
	KEMARI_STATE_DIR=$PWD/cache/selftest dist/kemari selftest --json | tee "$report"
	# The selftest also passes under TCG.
	grep -q '"accel":"kvm"' "$report" && return
	echo "The selftest did not use KVM: fix the cause that accel_reason in $report names." >&2
	return 1
}

case $#:${1:-} in
1:suites) bash "$here/build.sh" modules >&2 && node "$here/bundled.mjs" runner names ;;
1:test) check_kvm && npm test ;;
1:advisories)
	# Unlike the lint, this step fails if a database is unreachable.
	code=0
	for step in npm-advisories install crate-advisories; do bash packaging/build/dependencies.sh "$step" || code=1; done
	exit "$code"
	;;
2:suite) check_kvm && npm run test:long -- "$2" ;;
1:selftest)
	check_kvm
	selftest
	;;
1:bench) check_kvm && npm run bench -- --kvm ;;
*) usage ;;
esac
