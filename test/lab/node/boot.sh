#!/bin/bash
# PID 1 of a test node, in private mount, UTS, IPC, PID and network namespaces. SIGKILL simulates a power failure.
# usage: boot.sh NODE DISK NODE-NUMBER [xen]
set -eu
node=$1 disk=$2 number=$3 hypervisor=${4:-}
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")

hostname "$node"
# Changes to these directories go to the node's disk and persist across reboots.
mkdir -p "$disk/share"
cp "$here/fence_lab" "$disk/share/fence_lab"
for folder in usr etc var; do
	mkdir -p "$disk/upper/$folder" "$disk/work/$folder"
	mount -t overlay overlay -o "lowerdir=/$folder,upperdir=$disk/upper/$folder,workdir=$disk/work/$folder" "/$folder"
done
# Shared storage.
mkdir -p "$disk/../store"
mount --bind "$disk/../store" /srv
# Volatile file systems. In dom0, all nodes keep the connection to the same xenstored.
[ "$hypervisor" != xen ] || mount --mkdir --bind /run/xenstored "$disk/xenstored"
mount -t tmpfs -o mode=755 tmpfs /run
if [ "$hypervisor" = xen ]; then
	mount --mkdir --move "$disk/xenstored" /run/xenstored
	mount -t xenfs xenfs /proc/xen
	mkdir /run/xen
fi
mount -t tmpfs -o mode=1777 tmpfs /dev/shm
# The options small_directories and volatile_disks.
for folder in /etc/kemari /var/lib/kemari /var/lib/images /var/log/kemari; do
	! mountpoint -q "$disk/upper$folder" || mount --bind "$disk/upper$folder" "$folder"
done
if mountpoint -q /var/log/kemari; then
	mount --mkdir -t tmpfs -o size=64m,mode=755 tmpfs /run/kemari
fi
cp "$disk/../pacemaker.env" /run/pacemaker.env
# Give all processes on the node an adjustable wall clock.
if [ -e "$disk/../wall-clock.so" ]; then
	echo 0 >/run/clock
	# Copy only on the first boot: later, `cp` itself has the library mapped.
	if [ ! -e /etc/ld.so.preload ]; then
		cp "$disk/../wall-clock.so" /usr/lib/wall-clock.so
		echo /usr/lib/wall-clock.so >/etc/ld.so.preload
	fi
fi
# A node must not be able to reset the machine that it runs on.
for device in /proc/sysrq-trigger /dev/watchdog /dev/watchdog[0-9]; do
	[ ! -e "$device" ] || mount --bind /dev/null "$device"
done
install -d -m 755 /run/resource-agents
install -d -m 750 -o hacluster -g haclient /run/crm
install -d -m 1777 /run/lock

# The guest bridge. The engine adds its TAP device.
ip -batch - <<IP
link add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0
link set eth3 master br0 up
link set br0 up
IP

if [ ! -e /etc/lab-installed ]; then
	install -m 755 "$disk/share/fence_lab" /usr/sbin/fence_lab
	rm -rf /var/lib/pacemaker /var/log/pacemaker /var/log/corosync /var/lib/corosync
	for folder in blackbox cib cores pengine; do
		install -d -m 750 -o hacluster -g haclient "/var/lib/pacemaker/$folder"
	done
	install -d -m 770 -o hacluster -g haclient /var/log/pacemaker
	install -d -m 755 /var/log/corosync /var/lib/corosync /etc/corosync/uidgid.d /var/log/pcsd /var/lib/pcsd
	install -m 644 "$disk/../corosync.conf" /etc/corosync/corosync.conf
	install -m 400 "$disk/../authkey" /etc/corosync/authkey
	install -d -m 750 -o hacluster -g haclient /etc/pacemaker
	install -m 440 -o hacluster -g haclient "$disk/../authkey" /etc/pacemaker/authkey
	install -m 644 "$disk/../hosts" /etc/hosts
	echo "$node" >/etc/hostname
	# Without a first CIB, the first start waits 20 s (dc-deadtime) before it elects a DC.
	seed=/var/lib/pacemaker/cib/cib.xml
	cibadmin --empty >"$seed"
	CIB_file=$seed crm_attribute -t crm_config -n dc-deadtime -v 1s
	rm -f "$seed".sig /var/lib/pacemaker/cib/*-*.raw*
	chown hacluster:haclient "$seed"
	chmod 600 "$seed"
	touch /etc/lab-installed
fi

# Mount the source tree at a fixed path.
mkdir /run/project
mount --bind "$here/../../.." /run/project
mount -o remount,bind,ro /run/project
# Mount /tmp last, because the disk and the source tree may be under it.
mount -t tmpfs -o mode=1777 tmpfs /tmp

# Restore the addresses that a test has changed.
[ ! -e /etc/lab-addresses ] || ip -batch /etc/lab-addresses

# See nfs.ts.
[ ! -e /etc/lab-nfs ] || mount --all --fstab /etc/lab-nfs

[ ! -e /etc/lab-witness ] || /run/project/test/lab/node/start-witness.sh /run/witness.pid /var/log/witness.log

# A spare node stays outside the cluster.
! grep -qx " *name: $node" /etc/corosync/corosync.conf || /run/project/test/lab/node/start-cluster.sh
echo "node $number has booted"
# Keep reaping orphans. Only the power controller stops PID 1.
trap ':' TERM INT HUP
while :; do
	sleep 3600 &
	wait $! || :
done
