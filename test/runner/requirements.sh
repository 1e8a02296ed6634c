# shellcheck shell=bash disable=SC2119,SC2120  # the checks' arguments are given by their tests only
# Checks the host before anything is installed or started. A failed check prints the missing requirement and the remedy.
# Only tests pass arguments to the checks.

require_root() { # [EUID]
	[ "${1:-$EUID}" = 0 ] && return
	echo "This needs root, for network namespaces and QEMU's TAP devices: run it again with sudo."
	return 1
}

require_debian() { # [APT-GET]
	command -v "${1:-apt-get}" >/dev/null && [ "$(uname -m)" = x86_64 ] && return
	echo "This needs Debian 12 (or a derivative with apt-get) on x86-64: use such a machine."
	return 1
}

require_write_tracking() { # [PROBE...]
	local probe=("$@")
	((${#probe[@]})) || probe=(perl "$(dirname "${BASH_SOURCE[0]}")/probe-userfaultfd.pl")
	"${probe[@]}" 2>/dev/null && return
	echo "This kernel ($(uname -r)) lacks userfaultfd write protection of shared memory, which tracks the guest's writes: boot Linux 6.1 or later, such as Debian 12's own kernel."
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
	echo "Failed to create network, mount and PID namespaces for the test hosts: use a dedicated machine or a container with --privileged."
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

require_memory() { # MIB
	local wanted_mib=$1 free_mib
	free_mib=$(awk '/^MemAvailable:/ { print int($2 / 1024) }' /proc/meminfo)
	((free_mib >= wanted_mib)) && return
	echo "$free_mib MiB of memory are available, and two hosts with a guest need $wanted_mib MiB: stop other programs."
	return 1
}

require_node() { # [VERSION]
	local version=${1:-$(node --version 2>/dev/null)} major minor
	IFS=. read -r major minor _ <<<"${version#v}"
	((major > 20 || (major == 20 && minor >= 19))) && return
	echo "Node.js 20.19 or later is needed, found ${version:-none}: install it from https://nodejs.org (Debian 12's nodejs is too old)."
	return 1
}

require_cargo() { # [CARGO]
	command -v "${1:-cargo}" >/dev/null && return
	echo "cargo is not on the PATH: install Rust with rustup (https://rustup.rs); native/rust-toolchain.toml names the version."
	return 1
}

# Checks all requirements of a command and reports every failure.
requirements() { # FOLDER NEEDS-LAB MIB
	local failed=0
	if [ "$2" = yes ]; then
		require_root || failed=1
		require_debian || failed=1
		# These checks need root.
		if ((failed == 0)); then
			require_write_tracking || failed=1
			require_tun || failed=1
			require_namespaces || failed=1
			require_overlay || failed=1
			require_memory "$3" || failed=1
		fi
	fi
	require_disk "$1" || failed=1
	require_node || failed=1
	require_cargo || failed=1
	return "$failed"
}
