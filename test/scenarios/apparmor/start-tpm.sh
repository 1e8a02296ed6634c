#!/bin/bash
# Runs in the host VM. Starts an engine with a TPM under a strict profile for swtpm, without and with Kemari's rules.
set -euo pipefail
install -D -t /usr/lib/kemari dist/{kemari-engine,libkemari_qemu.so}
install -D -m 644 -t /usr/share/kemari/apparmor packaging/apparmor/swtpm
mountpoint -q /sys/kernel/security || mount -t securityfs securityfs /sys/kernel/security
mkdir -p /run/kemari/vm1 /var/log/kemari
ip link add br0 up type bridge
truncate -s 512K /tmp/vm1.tpm
echo "$KEMARI_TEST_SPEC" >/tmp/engine.json

# Ubuntu's profile allows all of this, and more for libvirt.
: >/etc/apparmor.d/local/usr.bin.swtpm
cat >/etc/apparmor.d/usr.bin.swtpm <<'END'
include <tunables/global>
profile swtpm /usr/bin/swtpm {
  include <abstractions/base>
  include <abstractions/openssl>
  include <local/usr.bin.swtpm>
  capability setgid setuid,
  /usr/bin/swtpm rm,
}
END
apparmor_parser -r /etc/apparmor.d/usr.bin.swtpm

# Prints the engine's last log line, once it is ready or has failed.
start() {
	/usr/lib/kemari/kemari-engine --spec /tmp/engine.json 2>/tmp/log &
	local engine=$!
	until grep -q '"ready"' /tmp/log || ! kill -0 $engine 2>/dev/null; do sleep 0.5; done
	echo "$1=$(grep '"ready"' /tmp/log || tail -n 1 /tmp/log)"
	kill -KILL $engine 2>/dev/null || true
	wait $engine 2>/dev/null || true
	echo "$1_denials=$(dmesg --read-clear | grep 'apparmor="DENIED"' | tr "\n" " " || true)"
}

start before
bash -ec "$KEMARI_TEST_REMEDY"
start after
