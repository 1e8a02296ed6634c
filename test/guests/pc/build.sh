#!/bin/bash
# Builds cache/guest-pc/vmlinuz and initrd.gz: the test guest with Debian's generic kernel, which has drivers for QEMU's
# emulated devices.
# usage: build.sh [OUTPUT-FOLDER]
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
exec bash "$here/../small/build.sh" "${1:-$here/../../../cache/guest-pc}" linux-image-amd64
