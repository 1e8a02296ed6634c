#!/bin/bash
# Runs the stop commands of the drop-ins for pacemaker.service, as systemd does before it signals pacemakerd.
set -u
pidof pacemakerd >/dev/null || exit 0
sed -n 's/^ExecStop=-//p' /usr/lib/systemd/system/pacemaker.service.d/*.conf 2>/dev/null |
	while read -ra command; do "${command[@]}" </dev/null || :; done
