#!/bin/bash
# Runs in the host VM with systemd. Starts a VM under Pacemaker, and prints what systemd does with it as NAME=VALUE lines.
# The second node stays offline, so the instance remains a secondary with a waiting QEMU.
set -euo pipefail
[ -n "${KEMARI_IN_HOST_VM:-}" ] || {
	echo "this script shuts the host down: run it through test/host-vm/run.sh" >&2
	exit 2
}
scope=kemari-vm1.scope
# shellcheck disable=SC2154  # the trap assigns the variable
trap 'code=$?; ((code == 0)) || { journalctl -n 80; tail -n 20 /var/log/kemari/*.log; } >&2' EXIT

# A recovery consists of a stop and a start, and Pacemaker allows 600 s for each.
await() {
	local deadline=$((SECONDS + 1200))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < deadline)) || {
			echo "timed out waiting for: $*" >&2
			return 1
		}
		sleep 2
	done
}
pid_of() { grep -oP "\"$1\":\\{\"pid\":\\K\\d+" /run/kemari/vm1/processes.json; }
start_result() { grep 'Result of start operation for vm1' /var/log/pacemaker/pacemaker.log | sed -n "$1p" | grep .; }
await_start() {
	await start_result "$1"
	start_result "$1" | grep -qi 'on n1: ok'
	await pid_of qemu
}
cgroups() { for name in supervisor engine qemu; do cut -d: -f3 "/proc/$(pid_of "$name")/cgroup"; done | sort -u | xargs; }
in_scope() { [ "$(cgroups)" = "/machine.slice/$scope" ]; }
has_stopped() { [ "$(systemctl show --value --property ActiveState "$1")" = inactive ]; }

bash packaging/install.sh >&2
kemari keygen >/dev/null
ip link add br0 up type bridge
ip address add 10.77.1.1/24 dev br0
cat >/etc/corosync/corosync.conf <<'END'
totem {
  version: 2
  cluster_name: lab
  token: 60000
}
nodelist {
  node {
    nodeid: 1
    name: n1
    ring0_addr: 10.77.1.1
  }
  node {
    nodeid: 2
    name: n2
    ring0_addr: 10.77.1.2
  }
}
quorum {
  provider: corosync_votequorum
  two_node: 1
  wait_for_all: 0
}
END
cat >/etc/kemari/vm1.xml <<'END'
<domain type='qemu'>
  <name>vm1</name>
  <uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
  <memory unit='MiB'>128</memory>
  <os>
    <type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <kernel>/etc/kemari/vmlinuz</kernel>
    <initrd>/etc/kemari/initrd.gz</initrd>
  </os>
  <devices>
    <interface type='bridge'><mac address='52:54:00:6b:00:01'/><source bridge='br0'/><model type='virtio'/></interface>
  </devices>
</domain>
END
cp cache/guest/{vmlinuz,initrd.gz} /etc/kemari
install -m 600 -o hacluster -g haclient /dev/stdin /var/lib/pacemaker/cib/cib.xml <<'END'
<cib validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="options">
        <nvpair id="fencing" name="stonith-enabled" value="false"/>
        <nvpair id="election" name="dc-deadtime" value="1s"/>
      </cluster_property_set>
    </crm_config>
    <nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
    <resources>
      <clone id="vm1-clone">
        <meta_attributes id="clone"><nvpair id="promotable" name="promotable" value="true"/></meta_attributes>
        <primitive id="vm1" class="ocf" provider="kemari" type="vm">
          <instance_attributes id="parameters">
            <nvpair id="unfenced" name="allow_unfenced" value="true"/>
            <nvpair id="addresses" name="sync_address" value="n1:10.77.1.1;n2:10.77.1.2"/>
            <nvpair id="port" name="sync_port" value="7900"/>
          </instance_attributes>
          <operations><op id="monitor" name="monitor" interval="30s" role="Unpromoted"/></operations>
        </primitive>
      </clone>
    </resources>
    <constraints/>
    <op_defaults>
      <meta_attributes id="defaults"><nvpair id="timeout" name="timeout" value="600s"/></meta_attributes>
    </op_defaults>
  </configuration>
  <status/>
</cib>
END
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
