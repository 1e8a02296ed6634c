#!/bin/bash
# Stops Pacemaker, corosync-qdevice and Corosync, like `pcs cluster stop` under systemd.
set -eu
"$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/exec-stop.sh"
for daemon in pacemakerd corosync-qdevice corosync; do
	# pidof may also list a child that is about to run another program.
	for pid in $(pidof "$daemon"); do kill -TERM "$pid" 2>/dev/null || :; done
	while pidof "$daemon" >/dev/null; do sleep 0.05; done
done
