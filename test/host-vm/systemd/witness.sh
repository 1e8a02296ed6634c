#!/bin/bash
# Runs in the host VM with systemd. Starts kemari-witness.service, and prints what it may do as NAME=VALUE lines.
set -euo pipefail
[ -n "${KEMARI_IN_HOST_VM:-}" ] || {
	echo "this script installs Kemari: run it through test/host-vm/run.sh" >&2
	exit 2
}
unit=kemari-witness.service
trap 'journalctl --unit $unit --lines 40 >&2' EXIT

property() { systemctl show --value --property "$1" $unit; }
logged() { journalctl --unit $unit --output cat | grep -F "$1"; }
await() {
	local deadline=$((SECONDS + 120))
	until "$@" >/dev/null; do
		((SECONDS < deadline)) || {
			echo "timed out waiting for: $*" >&2
			return 1
		}
		sleep 1
	done
}
has_failed() { [ "$(property ActiveState)" = failed ]; }

bash packaging/install.sh >&2
echo "enabled=$(property UnitFileState)"
echo "verify=$(systemd-analyze verify --man=no $unit 2>&1)"

# /etc/kemari does not exist yet.
systemctl start $unit || true
await has_failed
echo "without_key=$(property ExecMainStatus)"

kemari keygen >/dev/null
kemari keygen --witness >/dev/null
kemari keygen --witness /etc/kemari/witness.d/other.key >/dev/null
install -D /dev/null /var/lib/kemari/vm1/state.json
install -D /dev/null /run/kemari/vm1/engine.json
systemctl start $unit
await logged 'listening on'
pid=$(property MainPID)
echo "keys=$(logged 'listening on' | grep -o '/etc/[^"]*' | sort | xargs)"
echo "visible=$(cd "/proc/$pid/root" && find etc/kemari run/kemari var dev -type f -o -type b | sort | xargs)"
awk '/^(Uid|CapPrm|NoNewPrivs|Seccomp):/ { sub(":", "="); print $1 $2 }' "/proc/$pid/status"
# The witness logs the first datagram that it cannot authenticate.
echo hello >/dev/udp/127.0.0.1/7899
await logged 'ignored a datagram'
systemctl stop $unit
echo "stopped=$(property Result) $(property ExecMainStatus)"
