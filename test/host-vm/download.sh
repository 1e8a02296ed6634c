#!/bin/bash
# Downloads the packages that a Debian 13 image lacks for an apt-get install, to FOLDER/archives. Leaves the image and this
# machine's apt state unchanged. `dpkg --install FOLDER/archives/*.deb` then works without a network.
# usage: download.sh ROOT FOLDER [-t trixie-backports] PACKAGE...
set -euo pipefail
# shellcheck source=test/guests/debian/base.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../guests/debian/base.sh"
root=$(readlink -f "$1") folder=$(readlink -m "$2") mirror=$(mirror)
shift 2

rm -rf "$folder"/archives
mkdir -p "$folder"/{lists,archives}/partial
for suite in trixie trixie-backports; do
	echo "deb [signed-by=$root/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} $suite main"
done >"$folder/sources.list"
options=(
	-qq -o "Dir::Etc::SourceList=$folder/sources.list" -o Dir::Etc::SourceParts=/nonexistent -o "Dir::State=$folder"
	-o "Dir::State::Status=$root/var/lib/dpkg/status" -o "Dir::Cache=$folder" -o Acquire::Languages=none -o APT::Sandbox::User=root
	-o Debug::NoLocking=true
)
apt-get "${options[@]}" update
apt-get "${options[@]}" --download-only --no-install-recommends install "$@"
