#!/bin/bash
# Starts Corosync, corosync-qdevice and Pacemaker if they are not running, like `pcs cluster start` under systemd.
set -eu
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
if ! pidof corosync >/dev/null; then
	setsid corosync -f </dev/null >>/var/log/corosync/console.log 2>&1 &
	until corosync-cfgtool -s >/dev/null 2>&1; do sleep 0.05; done
fi
if grep -q 'model: net' /etc/corosync/corosync.conf && ! pidof corosync-qdevice >/dev/null; then
	mkdir -p /run/corosync-qdevice
	setsid corosync-qdevice -f </dev/null >>/var/log/corosync/qdevice.log 2>&1 &
fi
# pacemaker.sh already restarts a crashed pacemakerd.
if ! pidof -x pacemakerd pacemaker.sh >/dev/null; then
	setsid "$here/pacemaker.sh" </dev/null >/dev/null 2>&1 &
fi
