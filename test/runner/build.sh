#!/bin/bash
# Updates node_modules, dist/ or an image if its inputs have changed.
# usage: build.sh modules|build|guest|guest-NAME|debian-13|debian-sid|debian-13-clients|debian-minimal|host-vm|host-vm-intel|host-vm-site|host-vm-systemd|host-vm-xen|last-release|fuzz|measures
set -euo pipefail
cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../.."

# Checksum of every file below the given paths, names included.
key_of() { find "$@" -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum | cut -d' ' -f1; }

# Runs a command unless it has succeeded before with the same inputs. usage: when_changed STAMP KEY COMMAND...
when_changed() {
	local stamp=$1 key=$2
	shift 2
	[ "$(cat "$stamp" 2>/dev/null)" != "$key" ] || return 0
	"$@"
	mkdir -p "$(dirname "$stamp")"
	echo "$key" >"$stamp"
}

case ${1:-} in
modules)
	when_changed node_modules/.installed-from "$(node --version) $(key_of package.json package-lock.json)" npm ci --no-audit --no-fund
	;;
build)
	# Cargo tracks its own inputs.
	npm run build:native
	[[ -f dist/kemari && -f dist/resource-agent.dtd ]] || rm -f dist/.built-from
	when_changed dist/.built-from "$(readlink -f "$(command -v node)") $(node --version) $(key_of src packaging/build package.json package-lock.json tsconfig.json)" npm run build:ts
	;;
guest) bash test/guests/small/build.sh ;;
guest-*) bash "test/guests/${1#guest-}/build.sh" ;;
debian-13) bash test/lab/debian/build.sh trixie ;;
debian-sid) bash test/lab/debian/build.sh sid ;;
debian-13-clients) bash test/scenarios/virsh/build-clients.sh ;;
debian-minimal) bash test/scenarios/first-run/build.sh ;;
host-vm) [ -n "${KEMARI_HOST_VM:-}" ] || bash test/host-vm/build.sh ;;
last-release) bash test/scenarios/upgrade/build-previous.sh ;;
host-vm-intel) bash test/host-vm/intel/build.sh ;;
host-vm-site) bash test/host-vm/site/build.sh ;;
host-vm-systemd) bash test/host-vm/systemd/build.sh ;;
host-vm-xen) bash test/host-vm/xen/build.sh ;;
fuzz) bash packaging/build/fuzz.sh ;;
measures) (cd native && cargo build --release --locked --example measure) ;;
*)
	echo "usage: build.sh modules|build|guest|guest-NAME|debian-13|debian-sid|debian-13-clients|debian-minimal|host-vm|host-vm-intel|host-vm-site|host-vm-systemd|host-vm-xen|last-release|fuzz|measures" >&2
	exit 2
	;;
esac
