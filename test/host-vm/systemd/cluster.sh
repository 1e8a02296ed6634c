# shellcheck shell=bash
# Installs Kemari in the host VM with systemd, and configures a cluster with the VM vm1. The caller starts Pacemaker.
[ -n "${KEMARI_IN_HOST_VM:-}" ] || {
	echo "this script shuts the host down: run it through test/host-vm/run.sh" >&2
	exit 2
}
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
