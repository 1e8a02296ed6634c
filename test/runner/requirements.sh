# shellcheck shell=bash disable=SC2119,SC2120  # the checks' arguments are given by their tests only
# Checks the host before anything is installed or started. A failed check prints the missing requirement and the remedy.
# Only tests pass the optional arguments.

require_platform() { # [SYSTEM-AND-MACHINE]
	local platform=${1:-$(uname -sm)}
	[ "$platform" = "Linux x86_64" ] && return
	echo "Kemari needs Linux on x86-64, but this machine is $platform: use such a machine or VM."
	return 1
}

require_sudo() { # [SUDO]
	command -v "${1:-sudo}" >/dev/null && return
	echo "Namespaces and userfaultfd need root, and sudo is not installed: run this command as root."
	return 1
}

# A derivative does not count, because it has other packages and kernels.
is_supported_debian() { # [OS-RELEASE]
	[ "$(grep -Ecsx 'ID=debian|VERSION_ID="1[23]"' "${1:-/etc/os-release}")" = 2 ]
}

container_engine() { command -v podman || command -v docker; }

require_container_engine() {
	container_engine >/dev/null && return
	echo "Neither Podman nor Docker is installed: install one of them. Only Debian 12 and 13 can run this command without a container."
	return 1
}

require_running_engine() { # ENGINE
	local error
	error=$("$1" info 2>&1 >/dev/null) && return
	echo "\"$1 info\" failed as root (${error//$'\n'/ }): start or repair that container engine."
	return 1
}

require_write_tracking() { # [PROBE...]
	local probe=("$@") status=0
	((${#probe[@]})) || probe=(perl "$(dirname "${BASH_SOURCE[0]}")/probe-userfaultfd.pl")
	"${probe[@]}" 2>/dev/null || status=$?
	case $status in
	1) echo "This kernel ($(uname -r)) lacks userfaultfd write protection of shared memory, which tracks the guest's writes: boot Linux 6.1 or later with CONFIG_USERFAULTFD, such as Debian's own kernel." ;;
	77) echo "This process is not permitted to use userfaultfd, which tracks the guest's writes: run the command on the host, or in a container that root starts with --privileged." ;;
	# A host without Perl cannot run the probe. The container then repeats it.
	*) return 0 ;;
	esac
	return 1
}

require_tun() { # [DEVICE]
	local device=${1:-/dev/net/tun}
	[ -c "$device" ] && { : <>"$device"; } 2>/dev/null && return
	echo "$device cannot be opened, so the guest cannot have a network: load the module with \"modprobe tun\", or give the container that device."
	return 1
}

# Some hosts have a /dev/kvm without hardware virtualization, which cannot boot Linux.
require_kvm() { # [DEVICE [CPUINFO]]
	local device=${1:-/dev/kvm}
	[ -c "$device" ] && { : <>"$device"; } 2>/dev/null && grep -Eq '^flags\s*:.* (vmx|svm)( |$)' "${2:-/proc/cpuinfo}" && return
	echo "KVM is unavailable, because $device cannot be opened or the CPU lacks vmx and svm: use a machine with KVM, or pass --host-vm before the step."
	return 1
}

require_namespaces() { # [UNSHARE]
	"${1:-unshare}" --net --mount --pid --uts --ipc --fork true 2>/dev/null && return
	echo "Failed to create network, mount and PID namespaces for the test hosts: run the command on the host, or in a container that root starts with --privileged."
	return 1
}

require_overlay() { # [TRY-MOUNT...]
	local try=("$@")
	# shellcheck disable=SC2016  # expanded by the inner shell
	((${#try[@]})) || try=(unshare --mount sh -c 'mount -t tmpfs none /mnt && mkdir /mnt/u /mnt/w &&
		mount -t overlay none -o lowerdir=/usr,upperdir=/mnt/u,workdir=/mnt/w /mnt/u')
	"${try[@]}" >/dev/null 2>&1 && return
	echo "overlayfs cannot be mounted, and each host of the lab needs one over /usr, /etc and /var: load the module with \"modprobe overlay\", or run where mounts are allowed."
	return 1
}

require_disk() { # FOLDER [MIB]
	local wanted_mib=${2:-3072} free_mib
	free_mib=$(df --output=avail -BM "$1" | tr -dc '0-9\n' | tail -1)
	((free_mib >= wanted_mib)) && return
	echo "$1 has $free_mib MiB of free disk space, and $wanted_mib MiB are needed for packages and builds: make room."
	return 1
}

# The default suffices for the demo.
require_memory() { # [MIB]
	local wanted_mib=${1:-1800} free_mib
	free_mib=$(awk '/^MemAvailable:/ { print int($2 / 1024) }' /proc/meminfo)
	((free_mib >= wanted_mib)) && return
	echo "$free_mib MiB of memory are available, and two hosts with a guest need $wanted_mib MiB: stop other programs."
	return 1
}

require_node() { # [VERSION]
	local version=${1:-$(node --version 2>/dev/null)} major minor
	IFS=. read -r major minor _ <<<"${version#v}"
	((major >= 24 || (major == 22 && minor >= 13) || (major == 20 && minor >= 19))) && return
	local remedy="install it from https://nodejs.org (Debian 12's nodejs is too old)"
	[ -z "${SUDO_USER:-}" ] || remedy+=", and run this command without sudo, which hides a Node.js in your home"
	echo "Node.js 20.19, 22.13 or 24 is needed, found ${version:-none}: $remedy."
	return 1
}

# rustup downloads the pinned version at the first build. A distribution's Cargo must already be new enough.
require_cargo() { # [CARGO [RUSTUP]]
	local cargo=${1:-cargo} wanted found
	command -v "$cargo" >/dev/null && command -v "${2:-rustup}" >/dev/null && return
	wanted=$(sed -n 's/^channel = "\(.*\)"/\1/p' "$(dirname "${BASH_SOURCE[0]}")/../../native/rust-toolchain.toml")
	found=$("$cargo" --version 2>/dev/null | cut -d' ' -f2) || true
	printf '%s\n' "$wanted" "$found" | sort -CV && return
	echo "Cargo $wanted or later is needed, found ${found:-none}: install Rust with rustup (https://rustup.rs)."
	return 1
}

# Checks the kernel features of the test nodes. Needs root.
require_kernel() {
	local failed=0
	# In an unprivileged container, the other checks would fail too and name wrong causes.
	require_namespaces || return 1
	require_write_tracking || failed=1
	require_tun || failed=1
	require_overlay || failed=1
	return "$failed"
}

# Checks the requirements of a build and reports every failure.
require_build_tools() {
	local failed=0
	require_disk "$PWD" || failed=1
	require_node || failed=1
	require_cargo || failed=1
	return "$failed"
}
