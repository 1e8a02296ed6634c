#!/bin/bash
# Shared functions for building Debian images.
release=bookworm

# The mirror and the proxy that apt uses on this machine.
mirror() {
	# shellcheck disable=SC2016  # apt's own variable
	apt-get indextargets --format '$(REPO_URI)' "Codename: $release" 'Component: main' 'Created-By: Packages' | sed -n 1p
}

# Removes files that a guest does not need: documentation, translations, package databases and apt.
strip() {
	local root=${1:?}
	rm -rf "$root"/usr/share/{doc,man,info,locale,zoneinfo,lintian,bash-completion,perl5,bug,common-licenses,pixmaps} \
		"$root"/var/cache/* "$root"/var/lib/{apt,dpkg} "$root"/var/log/* "$root"/usr/lib/{apt,locale,systemd} \
		"$root"/usr/lib/x86_64-linux-gnu/{perl-base,gconv,libapt-*} "$root"/usr/bin/{apt*,dpkg*,perl*} \
		"${root:?}"/boot "${root:?}"/dev/*
}

# Installs Debian and the comma-separated packages into a new directory. The caller must define `say`.
# usage: install_debian SUITE PACKAGES FOLDER
install_debian() {
	local suite=$1 packages=$2 folder=$3 proxy='' mirror log
	say "installing $suite with $packages (about 100 packages, a minute)"
	eval "$(apt-config shell proxy Acquire::http::Proxy)"
	[ -z "$proxy" ] || export http_proxy=$proxy https_proxy=$proxy
	mirror=$(mirror)
	log=$folder.log
	# The private namespace removes debootstrap's mounts even if it is killed.
	if ! unshare --mount --propagation private debootstrap --variant=minbase --include="$packages" "$suite" "$folder" "${mirror:-http://deb.debian.org/debian}" \
		>"$log" 2>&1; then
		tail -n 20 "$log" "$folder/debootstrap/debootstrap.log" >&2 2>/dev/null
		say "debootstrap has failed"
		exit 1
	fi
	rm -f "$log"
}

# Builds a stripped root archive and sets `debian_base` to its path. Rebuilds only if the package list changes.
# usage: debian_base OUTPUT-FOLDER TEMPORARY-FOLDER PACKAGES
debian_base() {
	local output=$1 work=$2 packages=$3
	debian_base=$output/base-$(echo "$release $packages" | sha256sum | cut -c1-16).tar
	[ ! -s "$debian_base" ] || return 0
	install_debian "$release" "$packages" "$work/base"
	strip "$work/base"
	tar -C "$work/base" --numeric-owner -cf "$work/base.tar" .
	rm -rf "$work/base" "$output"/base-*.tar
	mv "$work/base.tar" "$debian_base"
}
