#!/bin/bash
# Builds cache/debian-trixie-clients: the Debian 13 test host, with that release's libvirt clients.
# Does nothing if the inputs are unchanged.
set -euo pipefail
cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../../.."
base=cache/debian-trixie
output=$base-clients
packages=(
	libvirt-clients libvirt-daemon libvirt-daemon-driver-qemu python3-libvirt prometheus-libvirt-exporter
	virt-manager gir1.2-spiceclientgtk-3.0 xvfb xdotool dbus-daemon fonts-dejavu-core librsvg2-common
	openssh-client openssh-server netcat-openbsd qemu-utils
)

bash test/lab/debian/build.sh trixie
key=$(echo "$(cat "$base/key") ${packages[*]}" | sha256sum | cut -d' ' -f1)
[ "$(cat "$output/key" 2>/dev/null)" != "$key" ] || exit 0

echo "hosts with trixie: installing ${packages[*]}" >&2
rm -rf "$output"
mkdir -p "$output"
trap 'rm -rf "$output"' EXIT
root=$output/root
cp -a "$base/root" "$root"
cp /etc/resolv.conf /etc/hosts "$root/etc/"
# The installation must not start a service.
printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d"
proxy=
eval "$(apt-config shell proxy Acquire::http::Proxy)"
[ -z "$proxy" ] || export http_proxy=$proxy
# The private namespace removes the mounts even if apt is killed.
in_root() { DEBIAN_FRONTEND=noninteractive unshare --mount --pid --fork --root="$root" --mount-proc "$@"; }
if ! {
	in_root apt-get update &&
		in_root apt-get -y -o Dpkg::Options::=--force-unsafe-io install --no-install-recommends "${packages[@]}"
} >"$output/apt.log" 2>&1; then
	tail -n 20 "$output/apt.log" >&2
	exit 1
fi
rm -rf "$root"/var/cache/apt/* "$root"/var/lib/apt/lists/*
echo "$key" >"$output/key"
trap - EXIT
