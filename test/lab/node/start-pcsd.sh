#!/bin/bash
# Starts both daemons of pcsd, unless they are running.
set -eu
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
[ ! -e /run/pcsd-started ] || exit 0
install -m 755 "$here/systemctl" /usr/bin/systemctl
set -a
# shellcheck source=/dev/null
. /etc/default/pcsd
set +a
export PCSD_WORKER_COUNT=1
for daemon in /usr/share/pcsd/pcsd /usr/sbin/pcsd; do
	setsid "$daemon" </dev/null >>/var/log/pcsd/console.log 2>&1 &
done
touch /run/pcsd-started
