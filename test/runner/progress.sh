# shellcheck shell=bash
# Prints progress, such as "[2/5] Debian packages … 12 s", to stderr. Stdout is reserved for results.

progress_step=0
progress_steps=0

# Runs a step and shows its output only on failure. usage: step TITLE LOG COMMAND...
step() {
	local title=$1 log=$2 start=$SECONDS pid status=0 shown=0
	shift 2
	if ((progress_steps)); then
		progress_step=$((progress_step + 1))
		title="[$progress_step/$progress_steps] $title"
	fi
	# Use a separate process group so that Ctrl-C can also stop child processes such as apt and cargo.
	set -m
	"$@" </dev/null >"$log" 2>&1 &
	pid=$!
	set +m
	trap 'kill -TERM -- "-$pid" 2>/dev/null; wait "$pid"; echo >&2; exit 130' INT TERM HUP
	while kill -0 "$pid" 2>/dev/null; do
		if ((SECONDS - start >= 2)); then
			if [ -t 2 ]; then
				printf '\r%s … %d s' "$title" $((SECONDS - start)) >&2
				shown=1
			elif ((SECONDS - start >= shown + 10)); then
				shown=$((SECONDS - start))
				echo "$title … $shown s" >&2
			fi
		fi
		sleep 0.1
	done
	wait "$pid" || status=$?
	trap - INT TERM HUP
	[ ! -t 2 ] || ((shown == 0)) || printf '\r\033[K' >&2
	if ((status)); then
		echo "$title: FAILED with exit code $status after $((SECONDS - start)) s; the end of $log:" >&2
		tail -n 30 "$log" >&2
		return "$status"
	fi
	echo "$title: done ($((SECONDS - start)) s)" >&2
}
