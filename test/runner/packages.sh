#!/bin/bash
# Installs the Debian packages that are missing, without starting any of their services.
# usage: packages.sh PACKAGE...
set -euo pipefail

missing=()
for package in "$@"; do
	status=$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) || status=
	[ "$status" = installed ] || missing+=("$package")
done
((${#missing[@]})) || exit 0
echo "missing: ${missing[*]}"

export DEBIAN_FRONTEND=noninteractive
apt=(apt-get -y -o DPkg::Lock::Timeout=120)

# Prevent services from starting during installation. They must run only in test clusters.
policy=/usr/sbin/policy-rc.d
mark='# made by the setup of kemari for the time of an installation'
# An interrupted run may have left this script's policy file behind.
if [ ! -e "$policy" ] || grep -qxF "$mark" "$policy"; then
	printf '#!/bin/sh\n%s\nexit 101\n' "$mark" >"$policy"
	chmod 755 "$policy"
	trap 'rm -f "$policy"' EXIT
fi

# Finish any interrupted installation first, as apt requires.
dpkg --configure -a

lists_are_fresh() { find /var/lib/apt/lists -maxdepth 1 -name '*Packages*' -mmin -1440 2>/dev/null | grep -q .; }
install_missing() { "${apt[@]}" install --no-install-recommends "${missing[@]}"; }
if lists_are_fresh && install_missing; then
	:
else
	"${apt[@]}" update
	install_missing
fi

# Keep the services from starting at boot.
if [ -d /run/systemd/system ]; then
	for service in corosync corosync-qdevice corosync-qnetd pacemaker pcsd prometheus prometheus-libvirt-exporter ssh; do
		package=${service/pcsd/pcs}
		case " ${missing[*]} " in *" ${package/ssh/openssh-server} "*) systemctl disable --now "$service" || true ;; esac
	done
fi
