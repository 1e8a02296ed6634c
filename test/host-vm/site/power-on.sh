#!/bin/bash
# Starts the emulator of a site's host in the background. Runs in the namespaces of hub.sh.
# The host keeps its disk, its logs and QEMU's events in RUN-FOLDER/NAME.
# usage: power-on.sh RUN-FOLDER NAME NUMBER SLOWDOWN TIME-OF-DAY
set -euo pipefail
run=$1 name=$2 number=$3 slowdown=$4 time_of_day=$5
project=$(readlink -f "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../../..")
image=$project/cache/host-vm-site

mkdir -p "$run/$name/log"
cd "$run/$name"
[ -e disk.qcow2 ] || qemu-img create -q -f qcow2 -F raw -b "$image/root.img" disk.qcow2
gcc -std=gnu11 -O2 -Wall -Wextra -Werror -shared -fPIC "-DSLOWDOWN=$slowdown" -o slow-clock.so "$project/test/host-vm/slow-clock.c"

devices=() index=0
for network in ring mgmt sync lan; do
	devices+=(
		-netdev "tap,id=$network,ifname=$name-$network,script=no,downscript=no"
		-device "virtio-net-pci,netdev=$network,romfile=,mac=02:6b:00:00:0$((index++)):0$number"
	)
done
for share in "project,readonly=on,path=${project//,/,,}" srv,path=../srv log,path=log; do
	devices+=(-virtfs "local,security_model=none,multidevs=remap,mount_tag=$share")
done

# run.sh explains the TSC frequency.
tsc_khz=$(awk '$1 == "bogomips" { printf "%d", $3 * 500; exit }' /proc/cpuinfo)
parameters="console=ttyS0 quiet tsc=reliable tsc_early_khz=$((tsc_khz * slowdown)) mitigations=off init_on_alloc=0 no_timer_check"
# Without address randomization, the emulator can reuse its translation of a library in each process.
parameters+=" norandmaps cryptomgr.notests root_init=/init systemd.hostname=$name host_number=$number"

# QEMU sends its events only after this command, and only while its input stays open.
rm -f qmp
mkfifo qmp
exec 3<>qmp
echo '{"execute": "qmp_capabilities"}' >&3

# A host that other programs starve would miss its watchdog. Linux weighs either the session or the threads.
# shellcheck disable=SC2016  # expanded by the inner shell
prefer='[ ! -e /proc/self/autogroup ] || echo -5 >/proc/self/autogroup; exec nice -n -5 "$@"'

# This CPU model lacks AES-NI and AVX, which are slower in the emulator than the plain instructions. Kemari needs RDTSCP.
# With cache=unsafe, a flushed write still survives the death of the emulator.
LD_PRELOAD=$PWD/slow-clock.so setsid bash -c "$prefer" - \
	qemu-system-x86_64 -nodefaults -display none -accel tcg -cpu Nehalem,+rdtscp -m 2048 \
	-kernel "$image/kernel/vmlinuz" -initrd "$image/kernel/initrd" -append "$parameters" -rtc "base=$time_of_day,clock=vm" \
	-drive file=disk.qcow2,if=virtio,cache=unsafe -device i6300esb -action watchdog=reset -device virtio-rng-pci \
	-chardev file,id=console,path=console.log,append=on -serial chardev:console \
	-chardev file,id=journal,path=journal.log,append=on -device virtio-serial-pci -device virtconsole,chardev=journal \
	"${devices[@]}" -qmp stdio <&3 >>qmp.jsonl 2>>qemu.log &
echo $! >pid
