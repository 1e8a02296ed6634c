#!/bin/bash
# Runs a command as root in the host VM, and returns its output and exit code.
#
# QEMU's emulator (TCG) implements AMD SVM with nested paging, so the host VM has a working /dev/kvm on any machine.
# Behaviour and event counts in it are those of KVM. Times are not: a nested page fault takes about 150 µs.
# With --kernel xen, the host VM boots Xen instead, and the command runs in dom0.
#
# The command sees the checkout at the same path, the same working directory, and the variables KEMARI_* and RUST_*.
# The VM has no network. It discards all changes outside the shared folders, so several copies can run at once.
set -euo pipefail
project=$(readlink -f "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../..")

usage() {
	cat >&2 <<-END
		usage: run.sh [OPTION...] [--] COMMAND [ARGUMENT...]
		  --kernel NAME    debian-13 (Linux 6.12, default), debian-12 (Linux 6.1) or xen (Xen 4.20 with Linux 6.12);
		                   cluster boots Linux 6.12 with KVM from Xen's image, which has Pacemaker
		  --memory MIB     default 3072; under Xen, 1024 of them are for guests
		  --cpus N         default 1; all of them share one core of this machine
		  --cpu MODEL      QEMU's -cpu option; it must include SVM
		  --append WORDS   additional kernel parameters
		  --prepare LINE   runs this shell command first, at the top of the checkout
		  --share FOLDER   mounts another folder at the same path; repeatable
		  --slowdown N     makes the VM's clocks run N times more slowly
		  --timeout S      default 3600
		KEMARI_HOST_VM names the image folder for KVM (default: cache/host-vm). Exit code 125 means that the VM itself failed.
	END
	exit 2
}

fail() {
	echo "host VM: $*" >&2
	exit 125
}

image=${KEMARI_HOST_VM:-$project/cache/host-vm} builder=test/host-vm/build.sh
kernel=debian-13 memory=3072 cpus=1 cpu=EPYC,+svm,+npt,+vgif,check=off append='' prepare='' slowdown=1 timeout=3600
shares=("$project")
while [[ ${1:-} == --?* ]]; do
	(($# >= 2)) || usage
	case $1 in
	--kernel | --cpu | --append | --prepare) printf -v "${1#--}" %s "$2" ;;
	--memory | --cpus | --slowdown | --timeout)
		[[ $2 =~ ^[1-9][0-9]*$ ]] || usage
		printf -v "${1#--}" %s "$2"
		;;
	--share)
		[ -d "$2" ] || fail "cannot share $2: no such folder"
		shares+=("$(realpath --no-symlinks "$2")")
		;;
	*) usage ;;
	esac
	shift 2
done
[ "${1:-}" != -- ] || shift
(($#)) || usage
files=$image/$kernel
case $kernel in xen | cluster)
	image=$project/cache/host-vm-xen builder=test/host-vm/xen/build.sh
	files=$image/xen
	;;
esac
[ -s "$image/key" ] || fail "no image in $image; build it with: bash $builder"
[ -s "$files/vmlinuz" ] || fail "no kernel \"$kernel\" in $image; use debian-13, debian-12, xen or cluster"

job=$(mktemp -d -t kemari-host-vm.XXXXXX)
trap 'jobs -pr | xargs -r kill 2>/dev/null; rm -rf "$job"' EXIT
printf '%s\0' "${shares[@]}" >"$job/shares"
{
	for name in $(compgen -e | grep -E '^(KEMARI|RUST)_'); do printf 'export %s=%q\n' "$name" "${!name}"; done
	echo 'export KEMARI_IN_HOST_VM=1'
	# The engine opens disks with O_DIRECT, which tmpfs supports only since Linux 6.6.
	[ "$kernel" != debian-12 ] || echo 'export TMPDIR=/var/tmp'
	[ "$kernel" != xen ] || printf 'bash %q || exit 125\n' "$project/test/host-vm/xen/start.sh"
	[ "$kernel" != cluster ] || echo 'modprobe --ignore-install kvm_amd || exit 125'
	[ -z "$prepare" ] || printf '(cd %q && bash -ec %q) || exit 125\n' "$project" "$prepare"
	printf 'cd %q 2>/dev/null || cd %q\n' "$(pwd -P)" "$project"
	printf '%q ' exec "$@"
} >"$job/command"
touch "$job/stdout"
# Keep the order of the lines if the caller has merged both streams.
if [ /dev/stdout -ef /dev/stderr ]; then ln -s stdout "$job/stderr"; else touch "$job/stderr"; fi

# QEMU's option syntax escapes a comma by doubling it.
folders=(-virtfs "local,path=${job//,/,,},mount_tag=job,security_model=none")
for number in "${!shares[@]}"; do
	folders+=(-virtfs "local,path=${shares[number]//,/,,},mount_tag=share$number,security_model=none,multidevs=remap")
done

# The emulated TSC is this machine's TSC. On a busy machine the VM's own calibration fails, and its clock runs too fast.
# Linux on x86 reports twice the TSC frequency in MHz as BogoMIPS.
tsc_khz=$(awk '$1 == "bogomips" { printf "%d", $3 * 500; exit }' /proc/cpuinfo)
parameters="quiet panic=-1 mitigations=off no_timer_check cryptomgr.notests root_init=/init $append"
if [ "$kernel" = xen ]; then
	# Xen panics in the emulator's MWAIT.
	cpu+=,-monitor
	dom0_mib=$((memory - 1024))
	# The emulator's XSAVE ignores CR0.TS, so Xen's lazy FPU switching would give a process the registers of another domain.
	boot=(
		-kernel "$files/hypervisor"
		-append "console=com1 dom0_mem=${dom0_mib}M,max:${dom0_mib}M bootscrub=0 spec-ctrl=no,eager-fpu=1 xpti=false cpuidle=0 cpufreq=none"
		-initrd "${files//,/,,}/vmlinux console=hvc0 ${parameters//,/,,},${files//,/,,}/initrd"
	)
else
	boot=(-kernel "$files/vmlinuz" -initrd "$files/initrd" -append "console=ttyS0 tsc=reliable tsc_early_khz=$((tsc_khz * slowdown)) $parameters")
fi

preload=()
if ((slowdown > 1)); then
	gcc -std=gnu11 -O2 -Wall -Wextra -Werror -shared -fPIC "-DSLOWDOWN=$slowdown" -o "$job/slow-clock.so" "$project/test/host-vm/slow-clock.c"
	preload=(--preload "$job/slow-clock.so")
	boot+=(-rtc clock=vm)
fi

# The emulator is the image's own QEMU. Nested guests hang if its threads run on several cores, or with -icount.
root=$image/root
libraries=$root/usr/lib/x86_64-linux-gnu
core=$(cut -d' ' -f39 /proc/self/stat)
# Prefer a core that no other host VM has. The emulator inherits the lock.
for candidate in $(taskset -cp $$ | sed 's/.*: //' | tr , '\n' | awk -F- '{ for (n = $1; n <= $NF; n++) print n }'); do
	exec 5>"${TMPDIR:-/tmp}/kemari-host-vm-core-$candidate.lock"
	flock --nonblock 5 && core=$candidate && break
done
QEMU_MODULE_DIR=$libraries/qemu setpriv --pdeathsig TERM timeout --foreground --kill-after 10 "$timeout" taskset -c "$core" \
	"$libraries/ld-linux-x86-64.so.2" --library-path "$libraries" "${preload[@]}" "$root/usr/bin/qemu-system-x86_64" \
	-L "$root/usr/share/qemu" -L "$root/usr/share/seabios" -nodefaults -nic none -display none -no-reboot \
	-accel tcg -cpu "$cpu" -smp "$cpus" -m "$memory" -serial "file:$job/console" "${boot[@]}" \
	-drive "file=${image//,/,,}/root.img,format=raw,if=virtio,snapshot=on" "${folders[@]}" </dev/null &
emulator=$!
follow() { exec tail --lines=+1 --follow --sleep-interval=0.2 --pid="$emulator" "$1"; }
follow "$job/stdout" &
[ -L "$job/stderr" ] || follow "$job/stderr" >&2 &
status=0
wait "$emulator" || status=$?
wait

[ ! -s "$job/exit-code" ] || exit "$(cat "$job/exit-code")"
tail -n 80 "$job/console" >&2 || true
((status != 124)) || fail "the command did not finish within $timeout s; raise --timeout"
fail "the VM stopped before the command finished; see its console above"
