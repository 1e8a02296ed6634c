#!/bin/bash
# Starts `kemari witness` if it is not running, like `systemctl start`.
# usage: start-witness.sh PID-FILE LOG [ROOT]
# ROOT holds the /usr and /etc of a host that has no disk of its own. Only the witness sees them.
set -eu
pid_file=$1 log=$2 root=${3:-}
! kill -0 "$(cat "$pid_file" 2>/dev/null)" 2>/dev/null || exit 0
command=(kemari witness)
if [ -n "$root" ]; then
	# shellcheck disable=SC2016  # expanded by the inner shell
	enter='for folder in usr etc; do mount -t overlay overlay -o "lowerdir=$0/$folder:/$folder" "/$folder"; done; exec "$@"'
	command=(unshare --mount --propagation private bash -ec "$enter" "$root" "${command[@]}")
fi
setsid "${command[@]}" </dev/null >>"$log" 2>&1 &
echo $! >"$pid_file"
