#!/usr/bin/env bash
# Makes the packages kemari and kemari-witness from the build in dist/, and writes them there.
# Without arguments, it makes both kinds.
#   packaging/build/package.sh [deb] [rpm]
set -euo pipefail
umask 022
cd "$(dirname "$0")/../.."
# shellcheck source=packaging/build/package-common.sh
. packaging/build/package-common.sh

declare -A debian_packages=([deb]=dpkg-dev [rpm]=rpm)
for kind in "${kinds[@]}"; do
  [[ $kind == deb || $kind == rpm ]] || fail "usage: npm run package -- [deb] [rpm]"
  ! command -v "${tools[$kind]}" >/dev/null || continue
  if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
    fail "${tools[$kind]} is not on PATH: install it, or select the other kind with 'npm run package -- KIND'"
  fi
  bash test/runner/packages.sh "${debian_packages[$kind]}"
done

node=$(cat dist/node-path 2>/dev/null || true)
[[ -z $node || $node == /usr/bin/node ]] ||
  fail "a package cannot depend on $node: build with the distribution's Node.js, or with one from nodejs.org"

notices=(crates.txt rust-std.html npm.txt)
[[ -n $node ]] || notices+=(nodejs.txt)
for file in "${notices[@]}"; do
  [[ -f dist/notices/$file ]] ||
    fail "the license notice dist/notices/$file does not exist: run 'npm run build' and read its warnings"
done

# Writes the files that both kinds of package contain to the directory $1.
stage() {
  bash packaging/install.sh --destdir "$1" >/dev/null
  # These belong to the package kemari-xen.
  rm -f "$1/usr/lib/kemari/libkemari_xen.so" "$1/usr/lib/systemd/system/pacemaker.service.d/kemari-xen.conf"
  # The single executable is already stripped, and stripping it again would break it.
  strip --strip-unneeded --remove-section=.comment "$1"/usr/lib/kemari/{kemari-engine,*.so}
  mkdir -p "$1/usr/share/kemari"
  gzip -9n "$1"/usr/share/man/man?/*
  ln -sfn ../lib/kemari/kemari "$1/usr/sbin/kemari"
  ln -sfn ../../../kemari/kemari "$1/usr/lib/ocf/resource.d/kemari/vm"
}

# Copies the files of kemari-witness from the staged directory $1 to the new directory $2.
# The .deb kemari replaces these files without a conflict. A conflict would let apt remove kemari from a cluster node.
stage_witness() {
  local doc=$2/usr/share/doc/kemari-witness files=(usr/{sbin,lib/kemari/kemari,share/man/man8})
  files+=(usr/lib/systemd/system/kemari-witness.service)
  [[ -z $node ]] || files+=(usr/lib/kemari/{kemari,kemari-program}.cjs)
  mkdir -p "$doc"
  (cd "$1" && cp -a --parents "${files[@]}" "$2")
  cp -a "$1/usr/share/doc/kemari/notices" "$doc"
  # This package contains no Rust code.
  rm "$doc"/notices/{crates.txt,rust-std.html}
}

make_deb() {
  local root=$work/deb/debian/kemari doc libraries script
  doc=$root/usr/share/doc/kemari
  stage "$root"
  chmod 0644 "$root"/usr/lib/kemari/*.so
  install -m 0644 packaging/deb/copyright "$doc/copyright"
  install -D -m 0644 packaging/deb/lintian-overrides "$root/usr/share/lintian/overrides/kemari"
  mkdir "$root/DEBIAN"
  for script in postinst postrm; do install -m 0755 packaging/deb/reload-units "$root/DEBIAN/$script"; done
  libraries=$(deb_libraries "$root"/usr/lib/kemari/{kemari,kemari-engine,*.so})
  build_deb kemari "$(<packaging/deb/control)" "$libraries${node:+, nodejs (>= 20.19)}"

  stage_witness "$root" "$root-witness"
  root+=-witness
  sed 's/^The programs contain.*/The program contains npm packages./; s|doc/kemari/|doc/kemari-witness/|' \
    packaging/deb/copyright >"$root/usr/share/doc/kemari-witness/copyright"
  sed 's/^kemari:/kemari-witness:/' packaging/deb/lintian-overrides |
    install -D -m 0644 /dev/stdin "$root/usr/share/lintian/overrides/kemari-witness"
  mkdir "$root/DEBIAN"
  libraries='nodejs (>= 20.19)'
  [[ -n $node ]] || libraries=$(deb_libraries "$root/usr/lib/kemari/kemari")
  build_deb kemari-witness "$(<packaging/witness/control)" "$libraries"
}

make_rpm() {
  stage "$work/staged"
  build_rpm kemari packaging/rpm/kemari.spec "needs_node $((${#node} > 0))"

  mv "$work/staged" "$work/full"
  stage_witness "$work/full" "$work/staged"
  build_rpm kemari-witness packaging/witness/kemari-witness.spec "needs_node $((${#node} > 0))"
}

for kind in "${kinds[@]}"; do
  echo "building the .$kind package"
  "make_$kind"
done
