#!/bin/bash
# Runs in the host VM with systemd. Stops Pacemaker in several ways while the guest has no replica, and prints the
# journal of each as NAME=LINE. The second node is off. A mock reports it as pending, as if Pacemaker were starting there.
set -euo pipefail
# shellcheck source=test/host-vm/systemd/cluster.sh
. test/host-vm/systemd/cluster.sh

mark() { journalctl --lines 0 --cursor-file /run/cursor >/dev/null; }
report() {
	journalctl --sync
	journalctl --cursor-file /run/cursor --output cat --unit pacemaker |
		sed -nE "/^kemari: |Caught 'Terminated'|Main process exited/s/^/$1=/p"
}
main_pid() { systemctl show --value --property MainPID pacemaker; }
is_promoted() { crm_mon --one-shot | grep 'Promoted: \[ n1 \]'; }

# The guest only has to run, so it has no operating system. This node has run it last, and may boot it alone.
truncate --size 1M /srv/vm1.img
disk="<disk type='file'><driver type='raw'/><source file='/srv/vm1.img'/><target dev='vda' bus='virtio'/></disk>"
sed -i "/<kernel>/d; /<initrd>/d; s|</devices>|$disk&|" /etc/kemari/vm1.xml
sed -i 's|<nvpair id="port"|<nvpair id="force" name="force_stop" value="true"/>&|' /var/lib/pacemaker/cib/cib.xml
install -D /dev/stdin /var/lib/kemari/vm1/state.json <<'END'
{"version": 2, "vm_uuid": "6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f", "generation": 1, "owner": "n1", "role": "secondary",
 "sync": "solo", "boot_id": "earlier", "outdated_through": 0}
END
echo KEMARI_REPLICA_WAIT=5 >>/etc/default/pacemaker

# This directory comes first in the PATH of a service.
install -D /dev/stdin /usr/local/sbin/crm_simulate <<'END'
#!/bin/bash
set -o pipefail
/usr/sbin/crm_simulate "$@" | sed '/<node name="n2"/s/pending="false"/pending="true"/'
END

# The package arrives while Pacemaker runs.
rm /usr/lib/systemd/system/pacemaker.service.d/kemari.conf
systemctl daemon-reload
systemctl start pacemaker
bash packaging/install.sh >&2
await is_promoted

mark
crashed=$(main_pid)
kill -KILL "$crashed"
has_restarted() { [[ $(main_pid) != @(0|"$crashed") ]] && grep 'Pacemaker daemon successfully started' <(journalctl "_PID=$(main_pid)"); }
await has_restarted
report crash

# Debian's package corosync does this during an update.
systemctl restart corosync
report update
await is_promoted

mark
systemctl poweroff
await has_stopped pacemaker
report poweroff
