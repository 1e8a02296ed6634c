#!/bin/bash
# Runs pacemakerd as its systemd unit does (Restart=on-failure). If pacemakerd is killed, its daemons keep running and
# the next instance adopts them. Stops after a clean exit or exit code 100 (do not restart).
export PCMK_logfile=/var/log/pacemaker/pacemaker.log PCMK_logfacility=none HA_LOGFACILITY=none
# systemd would not pass this variable from the caller. It slows down every action.
unset NODE_EXTRA_CA_CERTS
# The cluster's settings provide these variables, as /etc/default/pacemaker does on a host.
unset KEMARI_SCRUB_RATE KEMARI_TRACKER_STRATEGY
if [ -s /run/pacemaker.env ]; then
	mapfile -t variables </run/pacemaker.env
	export "${variables[@]?}"
fi
# A test machine usually has too few CPUs for the encoding workers that a server starts.
export KEMARI_WORKERS=2
exec >>/var/log/pacemaker/console.log 2>&1
until pacemakerd -f; do
	[ $? != 100 ] || exit 0
	sleep 0.1
done
