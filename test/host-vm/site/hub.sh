#!/bin/bash
# PID 1 of a site, in private mount, network and PID namespaces. Creates the switch and the client's namespace.
# When it exits, the kernel removes the emulators and the networks.
# usage: hub.sh RUN-FOLDER HOST... (exits at EOF on stdin)
set -eu
run=$1
shift
mkdir -p /run/netns
mount -t tmpfs -o mode=755 tmpfs /run/netns

ip link set lo up
for network in ring mgmt sync lan; do
	ip link add "$network" up type bridge stp_state 0 forward_delay 0 mcast_snooping 0
	for host in "$@"; do
		ip tuntap add "$host-$network" mode tap
		ip link set "$host-$network" master "$network" up
	done
done
# The address of a bridge would otherwise follow those of its ports.
ip link set mgmt address 02:6b:00:00:01:fe
ip address add 10.77.1.254/24 dev mgmt

ip netns add client
ip link add client type veth peer name eth0 netns client
ip link set client master lan up
ip -netns client address add 10.77.3.254/24 dev eth0
ip -netns client link set eth0 up
# The client has a real clock, and would give up during a fencing on the slow clocks of the hosts.
ip netns exec client sh -c 'echo 255 >/proc/sys/net/ipv4/tcp_retries2'

bridge monitor fdb >"$run/fdb.log" &
touch "$run/ready"
cat >/dev/null
