#!/bin/bash
# Runs a command on this checkout in the container that Containerfile defines.
# usage: container.sh COMMAND...
# shellcheck disable=SC2119  # only tests pass the optional arguments of the checks
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
cd "$here/../.."
# shellcheck source=test/runner/requirements.sh
. "$here/requirements.sh"
# shellcheck source=test/runner/progress.sh
. "$here/progress.sh"
# shellcheck source=test/runner/sudo.sh
. "$here/sudo.sh"

[[ ${1:--} != -* ]] || { echo "usage: container.sh COMMAND..." >&2 && exit 2; }
# A rootless container cannot use userfaultfd.
if ((EUID != 0)); then
	require_sudo >&2
	exec_with_sudo bash "$here/container.sh" "$@"
fi
require_container_engine >&2
engine=$(container_engine)
require_kernel >&2
require_running_engine "$engine" >&2
require_disk "$PWD" >&2
require_memory >&2

image=localhost/kemari-tests
state=$PWD/cache/container
keep_user_ownership
mkdir -p cache/logs "$state/context"
# Podman rebuilds a layer if the owner of a file changes, so these copies must always belong to root.
install -m 644 "$here/packages.sh" native/rust-toolchain.toml "$state/context"
# Unlike Podman, Docker does not pass these variables by itself.
proxies=()
for name in $(shared_variables); do [[ ${name,,} != *_proxy ]] || proxies+=(--build-arg "$name"); done
# The test nodes have their own network namespaces. With the host's network, the engine adds no bridge or firewall rule.
step "container image" cache/logs/container.log \
	"$engine" build "${proxies[@]}" --network host --tag "$image" --file "$here/Containerfile" "$state/context"

# --privileged allows namespaces and userfaultfd, and passes /dev/kvm through.
options=(--rm --privileged --network host --pids-limit -1 --volume "$PWD:/kemari")
[ ! -t 1 ] || options+=(--tty)
for name in $(shared_variables); do options+=(--env "$name"); done
# The container has its own builds, because its C library and Node.js differ from the host's.
# It shares dist/, which each run updates, because the test nodes do not see mounts inside the checkout.
for path in /kemari/{node_modules,native/target} /root/.cargo/registry; do
	mkdir -p "$state/${path##*/}"
	options+=(--volume "$state/${path##*/}:$path")
done
# The repository of a Git worktree is outside the checkout.
if [ -f .git ]; then
	repository=$(git rev-parse --path-format=absolute --git-common-dir)
	options+=(--volume "$repository:$repository:ro")
fi
# The benchmark counts events with ftrace.
! mountpoint -q /sys/kernel/tracing || options+=(--volume /sys/kernel/tracing:/sys/kernel/tracing)
# The logs of a failed test must outlive the container. An overlay also cannot store its files in the container's own overlay.
temporary=$(mktemp -d "$state/tmp.XXXXXX")
chmod 1777 "$temporary"
options+=(--volume "$temporary:/tmp" --volume /var/tmp)

status=0
run_to_end "$engine" run "${options[@]}" "$image" "$@" || status=$?
if ((status)) && [ -n "$(find "$temporary" -maxdepth 1 -mindepth 1 -name 'kemari-*')" ]; then
	# Pacemaker's logs do not belong to root, so restore_ownership would skip them.
	chown -hR --reference=. "$temporary"
	echo "The container's /tmp is kept in $temporary." >&2
else
	rm -rf --one-file-system "$temporary"
fi
exit "$status"
