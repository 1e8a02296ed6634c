#!/bin/bash
# Runs a command as root on an Intel host that Bochs emulates, and returns its output and exit code.
# The host has KVM with VMX, EPT and PML, but no network. The command runs in a folder with a copy of dist/.
# Exit code 125 means that the VM itself failed.
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
project=$(readlink -f "$here/../../..")
image=$project/cache/host-vm-intel base=$(readlink -f "${KEMARI_HOST_VM:-$project/cache/host-vm}")
timeout_s=3600

fail() {
	echo "Intel host VM: $*" >&2
	exit 125
}

(($#)) || { echo "usage: run.sh COMMAND [ARGUMENT...]" >&2 && exit 2; }
[ -s "$image/key" ] || fail "no image in $image; build it with: bash test/host-vm/intel/build.sh"
[ -d "$project/dist" ] || fail "$project/dist is missing; build it with: npm run build"

work=$(mktemp -d -t kemari-host-vm.XXXXXX)
trap 'jobs -pr | xargs -r kill -KILL 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
ln -s "$image"/{bochs,boot.iso} "$base/root.img" .
mkdir job
cp -r "$project/dist" job
printf '%q ' exec "$@" >job/command
mke2fs -q -t ext2 -b 4096 -d job job.img 2016M >/dev/null
touch console
# Constant MSRs that Bochs lacks. Linux uses the TSC-deadline timer only with a recent microcode revision.
# Each access to MPERF, APERF and DEBUGCTL would write a line to the log.
constant_msr() { echo "$1 0 $2 0 0 0 ffffffff ffffffff" >>msrs; }
constant_msr 0x08b 7fffffff
for number in 0x0e7 0x0e8 0x1d9; do constant_msr "$number" 0; done

# Bochs uses the libraries of Debian 13. Huge pages make it faster.
system=$base/root/usr/lib/x86_64-linux-gnu own=$image/bochs/usr/lib/x86_64-linux-gnu
TERM=vt100 LTDL_LIBRARY_PATH=$own/bochs/plugins GLIBC_TUNABLES=glibc.malloc.hugetlb=1 \
	setpriv --pdeathsig KILL timeout --foreground --signal KILL "$timeout_s" setpriv --pdeathsig KILL \
	"$system/ld-linux-x86-64.so.2" --library-path "$own:$own/pulseaudio:$system" bochs/usr/bin/bochs-bin -q -f "$here/bochsrc" \
	</dev/null >/dev/null 2>bochs.err &
tail --lines=+1 --follow --pid=$! console >&2 &
wait

result() { debugfs -R "cat $1" job.img 2>/dev/null; }
result stderr >&2
result stdout
code=$(result exit-code)
[ -z "$code" ] || exit "$code"
tail -n 20 bochs.log bochs.err >&2 || true
fail "the VM stopped after $SECONDS s, before the command finished (the limit is $timeout_s s); see the logs above"
