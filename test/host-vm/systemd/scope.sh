#!/bin/bash
# Runs in the host VM with systemd. Starts a VM under Pacemaker, and prints what systemd does with it as NAME=VALUE lines.
# The second node stays offline, so the instance remains a secondary with a waiting QEMU.
set -euo pipefail
# shellcheck source=test/host-vm/systemd/cluster.sh
. test/host-vm/systemd/cluster.sh
scope=kemari-vm1.scope

pid_of() { grep -oP "\"$1\":\\{\"pid\":\\K\\d+" /run/kemari/vm1/processes.json; }
start_result() { grep 'Result of start operation for vm1' /var/log/pacemaker/pacemaker.log | sed -n "$1p" | grep .; }
await_start() {
	await start_result "$1"
	start_result "$1" | grep -qi 'on n1: ok'
	await pid_of qemu
}
cgroups() { for name in supervisor engine qemu; do cut -d: -f3 "/proc/$(pid_of "$name")/cgroup"; done | sort -u | xargs; }
in_scope() { [ "$(cgroups)" = "/machine.slice/$scope" ]; }

systemctl start pacemaker
await_start 1
pacemaker=$(systemctl show --value --property MainPID pacemaker)
echo "started=$(cgroups)"
echo "qemu_capabilities=$(awk '/^CapPrm/ { print $2 }' "/proc/$(pid_of qemu)/status")"
systemctl show --property After,Before,Delegate,DelegateControllers,OOMPolicy "$scope"

# A supervisor that starts outside the scope, as it does from an OCF action, joins the running engine.
# It already waits for the lock, so it wins against the replacement that the engine would start.
supervisor=$(pid_of supervisor)
is_replaced() { [ "$(pid_of supervisor)" != "$supervisor" ] && in_scope; }
flock --no-fork /run/kemari/vm1/supervisor.lock kemari supervise /run/kemari/vm1 >>/var/log/kemari/vm1.log 2>&1 &
await grep -E -- "-> FLOCK.* $! " /proc/locks
kill -KILL "$supervisor"
await grep "$scope" "/proc/$!/cgroup"
await is_replaced
echo "replaced=$(cgroups)"

# The kernel's OOM killer selects QEMU. Pacemaker must keep running and restart the instance.
echo 1000 >"/proc/$(pid_of qemu)/oom_score_adj"
echo f >/proc/sysrq-trigger
await_start 2
echo "oom_kills=$(awk '$1 == "oom_kill" { print $2 }' /sys/fs/cgroup/machine.slice/memory.events)"
echo "pacemaker_restarted=$((pacemaker != $(systemctl show --value --property MainPID pacemaker)))"
echo "restarted=$(cgroups)"

# systemd sends SIGTERM to the whole scope, as it does at a shutdown in maintenance mode.
systemctl stop "$scope"
echo "sigterm=$(grep -oP '"msg":"\K[^"]+' /var/log/kemari/vm1.log | tail -n 1)"
await_start 3

journalctl --lines 0 --cursor-file /run/cursor >/dev/null
systemctl poweroff
await has_stopped pacemaker
await has_stopped "$scope"
journalctl --sync
journalctl --cursor-file /run/cursor --output cat |
	grep -E "^Stopp(ing|ed) (pacemaker.service|$scope)|^$scope: |Result of stop operation for vm1" | sed 's/^/shutdown=/'
