#!/usr/bin/env bash
# Builds the package kemari-xen for the Xen whose headers are installed, and writes it to dist/.
# Without arguments, it makes both kinds.
#   packaging/build/package-xen.sh [deb] [rpm]
set -euo pipefail
umask 022
cd "$(dirname "$0")/../.."
# shellcheck source=packaging/build/package-common.sh
. packaging/build/package-common.sh

for kind in "${kinds[@]}"; do
  [[ $kind == deb || $kind == rpm ]] || fail "usage: npm run package:xen -- [deb] [rpm]"
  command -v "${tools[$kind]}" >/dev/null ||
    fail "${tools[$kind]} is not on PATH: install it, or select the other kind with 'npm run package:xen -- KIND'"
done
"${CC:-cc}" -E -include xenctrl.h - </dev/null &>/dev/null ||
  fail "Xen's headers were not found: install a C compiler and libxen-dev (xen-devel on Fedora)"

library=$work/libkemari_xen.so
sh native/xen/build.sh "$library"
strip --strip-unneeded --remove-section=.comment "$library"
xen=$(objdump -p "$library" | sed -n 's/^ *NEEDED *libxenctrl\.so\.//p')
[[ -n $xen ]] || fail "libxenctrl has no release in its name: build against the distribution's Xen"
mkdir -p dist

# usage: stage DIRECTORY LIBRARY_MODE
stage() {
  install -D -m "$2" "$library" "$1/usr/lib/kemari/libkemari_xen.so"
  install -D -m 0644 packaging/xen/pacemaker.conf "$1/usr/lib/systemd/system/pacemaker.service.d/kemari-xen.conf"
}

make_deb() {
  local root=$work/deb/debian/kemari-xen doc libraries control
  doc=$root/usr/share/doc/kemari-xen
  stage "$root" 0644
  mkdir -p "$doc" "$root/DEBIAN"
  # The last paragraph describes the main package.
  sed '/^The programs contain/,$d' packaging/deb/copyright >"$doc/copyright"
  libraries=$(deb_libraries "$root/usr/lib/kemari/libkemari_xen.so")
  control=$(<packaging/xen/control)
  build_deb kemari-xen "${control//@XEN@/"$xen"}" "$libraries"
}

make_rpm() {
  # rpm finds the dependencies only of an executable file.
  stage "$work/staged" 0755
  build_rpm kemari-xen packaging/xen/kemari-xen.spec "xen_release $xen"
}

echo "building for Xen $xen"
for kind in "${kinds[@]}"; do "make_$kind"; done
