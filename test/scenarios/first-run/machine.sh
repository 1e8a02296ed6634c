#!/bin/bash
# A new user's machine: a minimal Debian with a clone of this checkout. Node.js and rustup are in the user's home only.
# usage: machine.sh ROOT create RELEASE | ROOT add-podman | ROOT run SHELL-COMMAND
set -euo pipefail
cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../../.."
root=$1
home=/home/user
certificates=/etc/ssl/certs/ca-certificates.crt

# Runs a command as root. All mounts and processes end with it. The shell stays as PID 1 to reap orphans.
# Debian mounts only cgroup2, and crun does not support a mix of both versions.
enter() {
	unshare --mount --propagation private --pid --fork --kill-child --mount-proc bash test/lab/debian/enter.sh "$root" -- \
		env -i PATH=/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 bash -c 'mount -t cgroup2 none /sys/fs/cgroup 2>/dev/null; "$@"; exit' - "$@"
}

# Copies a minimal Debian, and adds the settings with which this machine downloads packages.
copy_debian() { # RELEASE FOLDER
	cp -aT "cache/debian-minimal/$1" "$2"
	cp --remove-destination /etc/hosts /etc/resolv.conf "$2/etc"
	cp -rLT /usr/local/share/ca-certificates "$2/usr/local/share/ca-certificates"
	cp "$certificates" "$2$certificates"
	apt-config dump | sed -En '/^Acquire::(Check-|https?::Proxy)/p' >"$2/etc/apt/apt.conf.d/90downloads"
	echo force-unsafe-io >"$2/etc/dpkg/dpkg.cfg.d/unsafe-io"
}

# Copies this machine's Node.js and Rust, in the layouts of their installers.
copy_tools() { # NODE-PREFIX HOME
	local program toolchain
	toolchain=$2/.rustup/toolchains/$(cd native && rustup show active-toolchain | cut -d' ' -f1)
	mkdir -p "$1"/{bin,lib/node_modules} "$2/.cargo/bin" "$toolchain"
	cp "$(node -p process.execPath)" "$1/bin/node"
	cp -r "$(dirname "$(readlink -f "$(command -v npm)")")/.." -T "$1/lib/node_modules/npm"
	for program in npm npx; do ln -s "../lib/node_modules/npm/bin/$program-cli.js" "$1/bin/$program"; done
	echo "cafile=$certificates" >"$2/.npmrc"
	tar -C "$(cd native && rustc --print sysroot)" --exclude=share/doc/rust/html -c . | tar -C "$toolchain" -x
	cp "$(command -v rustup)" "$2/.cargo/bin"
	for program in cargo cargo-clippy cargo-fmt clippy-driver rustc rustdoc rustfmt; do ln -s rustup "$2/.cargo/bin/$program"; done
}

case $2 in
create)
	copy_debian "$3" "$root"
	enter useradd --create-home --key HOME_MODE=0700 user
	printf '%s\n' 'Defaults !fqdn' 'user ALL=(ALL:ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/user"
	copy_tools "$root$home/.nvm" "$root$home"
	git init -q "$root$home/kemari"
	git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c | tar -C "$root$home/kemari" -x
	enter chown -hR user: "$home"
	;;
add-podman)
	enter bash "$home/kemari/test/runner/packages.sh" podman crun
	# A local image takes the name of the base image, so the test needs no image registry.
	copy_debian 12 "$root/base"
	copy_tools "$root/base/usr/local" "$root/base/root"
	# This machine has no systemd, and Podman must leave the cgroups and the limits of the real machine alone.
	cat >"$root/etc/containers/containers.conf" <<-END
		[containers]
		cgroups = "disabled"
		default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
		[engine]
		cgroup_manager = "cgroupfs"
		events_logger = "none"
	END
	printf '%s\n' BUILDAH_ISOLATION=chroot STORAGE_DRIVER=overlay >"$root/etc/podman.env"
	echo 'Defaults env_file=/etc/podman.env' >>"$root/etc/sudoers.d/user"
	tar -C "$root/base" -c . | enter sudo podman import --quiet - "$(sed -n 's/^FROM //p' test/runner/Containerfile)"
	rm -rf "$root/base"
	;;
run)
	enter setpriv --reuid user --regid user --init-groups env -C "$home/kemari" "HOME=$home" \
		"PATH=$home/.nvm/bin:$home/.cargo/bin:/usr/local/bin:/usr/bin" bash -ec "$3"
	;;
*) echo "usage: machine.sh ROOT create RELEASE | ROOT add-podman | ROOT run SHELL-COMMAND" >&2 && exit 2 ;;
esac
