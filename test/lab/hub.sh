#!/bin/bash
# PID 1 of the test cluster, in private mount, network and PID namespaces. When it exits, the kernel removes all
# processes, mounts and networks of the cluster.
# usage: hub.sh RUN-FOLDER POWER-PROGRAM (exits at EOF on stdin)
set -eu
run=$1 power=$2
# A private /run/netns lets concurrent test clusters use the same namespace names.
mkdir -p /run/netns
mount -t tmpfs -o mode=755 tmpfs /run/netns
# Node disks persist across node reboots.
mkdir -p "$run/disks"
mount -t tmpfs -o mode=755 tmpfs "$run/disks"
# Do not exec: PID 1 must reap orphans, and Node.js does not.
if ! node "$power" "$run"; then
	echo "the power controller failed"
	touch "$run/keep"
fi
umount --lazy "$run/disks"
# The parent creates this file to keep the logs of a failed test.
[ -e "$run/keep" ] || rm -rf "$run"
