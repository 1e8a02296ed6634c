#!/bin/bash
# Gives the root file system of a site's hosts what the tutorial expects, such as the names and SSH for root. Idempotent.
# usage: configure.sh ROOT
set -euo pipefail
cd "${1:?}/etc"

printf '%s\n' '127.0.0.1 localhost' '192.0.2.1 n1' '192.0.2.2 n2' '192.0.2.3 qnetd n3' >hosts
: >resolv.conf
: >machine-id
rm -f hostname ../usr/sbin/policy-rc.d
printf '%s\n' 'StrictHostKeyChecking accept-new' 'BatchMode yes' >ssh/ssh_config.d/site.conf

# The hosts reach no mirror, so apt uses the packages that build.sh has downloaded.
echo 'deb [trusted=yes] file:/var/local/debian ./' >apt/sources.list
for package in ../var/local/debian/*.deb; do
	dpkg-deb --field "$package"
	printf 'Filename: %s\nSize: %s\nSHA256: %s\n\n' "${package##*/}" "$(stat -c %s "$package")" "$(sha256sum <"$package" | cut -d' ' -f1)"
done >../var/local/debian/Packages
chroot .. apt-get -qq update

# The journal reaches the test's machine at once, so it survives a reset.
install -D -m 644 /dev/stdin systemd/journald.conf.d/site.conf <<END
[Journal]
Storage=volatile
ForwardToConsole=yes
TTYPath=/dev/hvc0
END

# All hosts share this image, but only the third machine would have the package corosync-qnetd.
install -D -m 644 /dev/stdin systemd/system/corosync-qnetd.service.d/site.conf <<END
[Unit]
ConditionHost=qnetd
END

# Debian's sample cluster, which the tutorial removes first, and units that only cost time.
rm -f corosync/corosync.conf systemd/system/*.wants/{corosync.service,pacemaker.service,*.timer,e2scrub*}
ln -sfn /dev/null systemd/system/getty.target
