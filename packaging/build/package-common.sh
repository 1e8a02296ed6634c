# shellcheck shell=bash
# What package.sh and package-xen.sh share. They source this file in the root of the checkout, with their own arguments.

fail() {
  echo "$1" >&2
  exit 1
}

kinds=("$@")
((${#kinds[@]})) || kinds=(deb rpm)
# shellcheck disable=SC2034 # The scripts check for these programs.
declare -A tools=([deb]=dpkg-shlibdeps [rpm]=rpmbuild)
version=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' package.json)
maintainer=${KEMARI_MAINTAINER:-Kemari maintainers <maintainers@kemari.invalid>}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Prints the Debian packages that the binaries need. usage: deb_libraries BINARY...
deb_libraries() {
  local found
  # dpkg-shlibdeps needs this file, but not its contents.
  touch "$work/deb/debian/control"
  found=$(cd "$work/deb" && dpkg-shlibdeps -O --warnings=1 "$@") || return
  echo "${found#shlibs:Depends=}"
}

# Builds dist/NAME_VERSION_amd64.deb from the files in $work/deb/debian/NAME, which must contain the directory DEBIAN.
# usage: build_deb NAME CONTROL-TEMPLATE LIBRARIES
build_deb() {
  local root=$work/deb/debian/$1 control=$2 file=dist/${1}_${version}_amd64.deb
  printf '%s (%s) unstable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' "$1" "$version" "$version" \
    "$maintainer" "$(date -uR -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$root/usr/share/doc/$1/changelog.gz"
  control=${control//@VERSION@/"$version"}
  control=${control/@MAINTAINER@/"$maintainer"}
  control=${control/@LIBRARIES@/"$3"}
  echo "${control/@SIZE@/"$(du -sk --apparent-size "$root" | cut -f1)"}" >"$root/DEBIAN/control"
  [[ ! -d $root/etc ]] || (cd "$root" && find etc -type f -printf '/%p\n') >"$root/DEBIAN/conffiles"
  (cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
  dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$file" >/dev/null
  echo "built $file"
}

# Builds dist/NAME-VERSION-1.x86_64.rpm from the files in $work/staged.
# usage: build_rpm NAME SPEC-FILE MACRO-DEFINITION
build_rpm() {
  local file=$1-$version-1.x86_64.rpm
  install -D -m 0644 LICENSE "$work/staged/usr/share/licenses/$1/LICENSE"
  rpmbuild --quiet -bb --target x86_64 "$2" \
    --define "_topdir $work/rpm" --define "_dbpath $work/rpmdb" --define "staged $work/staged" \
    --define "kemari_version $version" --define "maintainer $maintainer" --define "$3" \
    --define "release_date $(LC_ALL=C date -u -d "@$SOURCE_DATE_EPOCH" '+%a %b %d %Y')" >/dev/null
  mv "$work/rpm/RPMS/x86_64/$file" dist/
  echo "built dist/$file"
}
