#!/bin/bash
# Runs in the host VM. A client of NFS version 3 dies while it has QEMU's lock of an image. Prints whether the server
# keeps that lock after each remedy, and whether a live client loses its own.
set -euo pipefail
modprobe --all nfsd nfsv3
ip link add san up type bridge
declare -A pids
on() {
	local pid=${pids[$1]}
	nsenter --target "$pid" --net --uts --mount --pid="/proc/$pid/ns/pid_for_children" sh -ec "$2" </dev/null
}

for n in 1 2 3; do
	unshare --net --uts --mount --pid --kill-child sleep infinity &>/dev/null &
	pids[$n]=$!
	until pgrep --parent "$!" >/dev/null; do sleep 0.1; done
	ip link add "nfs$n" up master san type veth peer name eth0 netns "$!"
	on "$n" "hostname n$n
		ip link set lo up; ip addr add 10.77.4.$n/24 dev eth0; ip link set eth0 up
		mount -t tmpfs run /run; mount -t tmpfs state /var/lib/nfs
		mkdir /run/rpcbind /var/lib/nfs/sm /var/lib/nfs/sm.bak
		rpcbind; rpc.statd --no-notify" >/dev/null
done
mkdir -p /var/tmp/export
for image in a b live; do qemu-img create -q -f qcow2 "/var/tmp/export/$image.img" 1M; done
chown -R nobody /var/tmp/export
start_server='rpc.nfsd --no-nfs-version 4 --grace-time 10 4'
on 3 "mount -t nfsd nfsd /proc/fs/nfsd; touch /var/lib/nfs/etab; exportfs -o rw 10.77.4.0/24:/var/tmp/export
	rpc.mountd; $start_server; sm-notify -f" >/dev/null
for n in 1 2; do on "$n" 'mount -t nfs -o vers=3 10.77.4.3:/var/tmp/export /mnt'; done

# The server's own table counts. The lockd of Linux 6.12.117 does not report a read lock to another client's F_GETLK.
state() { if on 3 "qemu-io -f qcow2 -c quit /var/tmp/export/$1" >&2; then echo free; else echo locked; fi; }
# The holder stays alive, because its exit would release the lock.
die_with_lock() {
	on 1 "qemu-nbd --fork -t -f qcow2 -k /run/$1.sock /mnt/$1" >/dev/null 2>&1
	ip link set nfs1 nomaster
}

die_with_lock a.img
echo "dead: $(state a.img)"
ip link set nfs1 master san
# A host runs this at each boot.
on 1 'ip neighbour flush all; sm-notify -d -f' >&2
sleep 2
echo "host started: $(state a.img)"

on 2 "qemu-nbd --fork -t -f qcow2 -k /run/live.sock /mnt/live.img" >/dev/null 2>&1
die_with_lock b.img
echo "dead again: $(state b.img)"
# These are the commands of nfs-server.service.
on 3 "rpc.nfsd 0; $start_server"
echo "server restarted: $(state b.img)"
echo "live client: $(state live.img)"

# A mount without its server would keep the host VM from powering off.
ip link set nfs1 master san
# shellcheck disable=SC2046  # One word for each process.
kill $(pidof qemu-nbd)
for n in 1 2; do on "$n" 'until umount --internal-only /mnt; do sleep 1; done'; done
on 3 'rpc.nfsd 0'
kill -KILL "${pids[@]}"
