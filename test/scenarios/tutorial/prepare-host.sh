#!/bin/bash
# Gives a test host what the tutorial expects: its addresses and names, SSH for root, and the packages in root's home.
# Also starts the daemons that Debian's packages would start. /srv/id_ed25519 must hold an SSH key.
# usage: prepare-host.sh NUMBER HOME PACKAGE...
set -eu
[ -e /etc/lab-installed ] || {
	echo "prepare-host.sh changes the system: run it only on a host of the test cluster" >&2
	exit 1
}
number=$1 home=$2
shift 2

# boot.sh replays this file.
printf 'addr add %s/24 dev %s\n' "192.0.2.$number" eth0 "10.0.0.$number" eth2 | tee /etc/lab-addresses | ip -batch -
printf '%s\n' '127.0.0.1 localhost' '192.0.2.1 n1' '192.0.2.2 n2' '192.0.2.3 qnetd n3' >/etc/hosts
ip link delete br0

# The hosts share /root with the machine that runs the test.
sed -i -E "s#^(root(:[^:]*){4}):[^:]*#\1:$home#" /etc/passwd
install -d -m 700 "$home" "$home/.ssh"
install -m 600 /srv/id_ed25519 "$home/.ssh/"
install -m 600 /srv/id_ed25519.pub "$home/.ssh/authorized_keys"
printf '%s\n' 'StrictHostKeyChecking accept-new' 'BatchMode yes' >"$home/.ssh/config"
/run/project/test/scenarios/tutorial/start-sshd.sh

# The hosts reach no mirror. Without its lists, apt uses the installed packages and seeks no upgrade or recommendation.
rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin
cp "$@" "$home/"

if [ "$number" = 3 ]; then
	# pcsd would take this host for a node of the test cluster.
	rm /etc/corosync/corosync.conf
	mkdir -p /run/corosync-qnetd
	setsid corosync-qnetd -f </dev/null >>/var/log/corosync/qnetd.log 2>&1 &
fi
/run/project/test/lab/node/start-pcsd.sh
until [ -S /run/pcsd-ruby.socket ] && ss -Hltn 'sport = :2224' | grep -q .; do sleep 0.5; done
