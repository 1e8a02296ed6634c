# shellcheck shell=bash
# Lets a normal user run the scripts that need root. The user's own Node.js and Rust do the build, and the user owns its output.

# Prints the names of the variables that pass through sudo and into the container.
shared_variables() { compgen -e | grep -Ei '^(KEMARI_.*|CI|(NO|FORCE)_COLOR|RUST_BACKTRACE|(https?|no)_proxy)$' || true; }

# Replaces this process with COMMAND, run as root. sudo's secure_path would hide a Node.js in the user's home.
exec_with_sudo() { # COMMAND...
	local names
	names=$({ shared_variables; compgen -e CARGO_ || true; } | tr '\n' ,)
	echo "Namespaces and userfaultfd need root, so this command continues under sudo." >&2
	exec sudo "--preserve-env=${names}RUSTUP_HOME,RUSTUP_AUTO_INSTALL,NODE_EXTRA_CA_CERTS" env "PATH=$PATH" "$@"
}

under_sudo() { ((EUID == 0 && ${SUDO_UID:-0} != 0)); }
user_owns() { under_sudo && [ "$(stat -Lc %u "$1" 2>/dev/null)" = "$SUDO_UID" ]; }
user_home() { getent passwd "$SUDO_UID" | cut -d: -f6; }

# Adds Rust to PATH, which lacks it under sudo and in a shell that was opened before rustup ran.
find_rust() {
	if under_sudo && [ -d "${RUSTUP_HOME:-$(user_home)/.rustup}" ]; then
		export RUSTUP_HOME=${RUSTUP_HOME:-$(user_home)/.rustup} CARGO_HOME=${CARGO_HOME:-$(user_home)/.cargo}
	fi
	command -v rustup >/dev/null || PATH=${CARGO_HOME:-${HOME:-/root}/.cargo}/bin:$PATH
}

# Runs COMMAND as the user who called sudo, if the checkout and Rust belong to that user.
as_user() { # COMMAND...
	if user_owns . && user_owns "${RUSTUP_HOME:-}"; then
		# After "sudo npm", npm's variables name root's files.
		env -u npm_config_cache -u npm_config_userconfig "HOME=$(user_home)" \
			setpriv --reuid "$SUDO_UID" --regid "$SUDO_GID" --init-groups "$@"
	else
		"$@"
	fi
}

# Restores the ownership now, because a killed run leaves files that the user's build cannot replace, and again at the exit.
keep_user_ownership() {
	exec 8<.
	restore_ownership
	flock --shared 8
	trap restore_ownership EXIT
}

# Gives the user the files that root has created in the user's directories. Of several concurrent runs, the last one does so.
restore_ownership() {
	local path paths=() owner=${SUDO_UID:-}:${SUDO_GID:-}
	flock --exclusive --nonblock 8 || return 0
	for path in "${CARGO_HOME:-}" "${RUSTUP_HOME:-}" "${CARGO_TARGET_DIR:-}"; do
		! user_owns "$path" || paths+=("$path/")
	done
	if user_owns .; then
		[ ! -d cache ] || chown -h --from=0 "$owner" cache
		paths+=(node_modules dist native/target native/fuzz/target cache/*)
	fi
	for path in "${paths[@]}"; do
		case $path in
		# Root file systems need their owners.
		cache/debian-* | cache/host-vm*) ;;
		*) [ ! -e "$path" ] || chown -hR --from=0 "$owner" "$path" || echo "Failed to restore the owner of $path: run sudo chown -R $owner $path" >&2 ;;
		esac
	done
}

# Runs COMMAND and forwards signals to it. Unlike exec, this lets the caller clean up afterwards.
run_to_end() { # COMMAND...
	local pid status=0
	"$@" <&0 8<&- &
	pid=$!
	trap 'kill -TERM "$pid" 2>/dev/null || true' INT TERM HUP
	# A signal interrupts the wait.
	while kill -0 "$pid" 2>/dev/null; do wait "$pid" || true; done
	wait "$pid" || status=$?
	trap - INT TERM HUP
	return "$status"
}
