#!/usr/bin/env bash
# Installs or uninstalls the files that `npm run build` writes to dist/, and the manual. Idempotent.
#   packaging/install.sh [--destdir D] [--node PATH] [--uninstall]
# The library for Xen is installed if `npm run build:xen` has built it.
# With --node, the agent runs on that Node.js instead of as a single executable.
set -euo pipefail
umask 022

here=$(cd "$(dirname "$0")" && pwd)
dist=$here/../dist
destdir=
uninstall=no
# The build writes this file if it cannot make a single executable.
node=$(cat "$dist/node-path" 2>/dev/null || true)
while (($#)); do
  case $1 in
    --destdir)
      destdir=${2:?--destdir needs a directory}
      shift 2
      ;;
    --node)
      node=${2:?--node needs the path of Node.js}
      shift 2
      ;;
    --uninstall)
      uninstall=yes
      shift
      ;;
    *)
      echo "usage: install.sh [--destdir D] [--node PATH] [--uninstall]" >&2
      exit 1
      ;;
  esac
done

lib=/usr/lib/kemari
command=/usr/sbin/kemari
agent=/usr/lib/ocf/resource.d/kemari/vm
logrotate=/etc/logrotate.d/kemari
completion=/usr/share/bash-completion/completions/kemari
data=/usr/share/kemari
doc=/usr/share/doc/kemari
man=/usr/share/man
dtd=resource-agent.dtd
native=(kemari-engine libkemari_qemu.so)
xen_library=libkemari_xen.so
xen_order=/usr/lib/systemd/system/pacemaker.service.d/kemari-xen.conf
stop_hook=/usr/lib/systemd/system/pacemaker.service.d/kemari.conf
witness_unit=/usr/lib/systemd/system/kemari-witness.service
bundles=(kemari-program.cjs kemari.cjs)
pages=(ocf_kemari_vm.7 kemari.8)

fail() {
  echo "$1" >&2
  exit 1
}

# Applies or withdraws the drop-ins for pacemaker.service while Pacemaker keeps running.
reload_units() {
  [[ -n $destdir || ! -d /run/systemd/system ]] || systemctl daemon-reload ||
    echo "warning: failed to reload the units of systemd: run 'systemctl daemon-reload'" >&2
}

[[ -n $destdir || $EUID -eq 0 ]] || fail "changing files below /usr needs root: run this with sudo, or with --destdir"

if [[ $uninstall == yes ]]; then
  rm -f "$destdir"{"$command","$agent","$logrotate","$completion","$witness_unit","$stop_hook","$xen_order","$lib/$xen_library"}
  for file in kemari alert-agent libvirt-server "${native[@]}" "${bundles[@]}" "$dtd"; do rm -f "$destdir$lib/$file"; done
  for page in "${pages[@]}"; do rm -f "$destdir$man/man${page##*.}/$page"; done
  rm -rf "${destdir}${doc:?}" "${destdir}${data:?}"
  for folder in "$lib" "${agent%/*}" "${stop_hook%/*}"; do
    rmdir --ignore-fail-on-non-empty "$destdir$folder" 2>/dev/null || true
  done
  reload_units
  echo "kemari is uninstalled; /etc/kemari, /var/lib/kemari and /var/log/kemari are left as they are"
  exit 0
fi

agent_files=(kemari)
[[ -z $node ]] || agent_files=("${bundles[@]}")
for file in "${agent_files[@]}" "${native[@]}" "${pages[@]}" "$dtd"; do
  [[ -f $dist/$file ]] || fail "dist/$file does not exist: run 'npm run build' first"
done
if [[ -n $node && -z $destdir ]]; then
  # Pacemaker's controller reads the agent's metadata as the user hacluster.
  # shellcheck disable=SC2016  # expanded by the inner shell
  setpriv --reuid=65534 --regid=65534 --clear-groups sh -c '"$0" --version' "$node" >/dev/null 2>&1 ||
    fail "other users cannot run $node, but Pacemaker needs that: install Node.js outside a home directory"
fi

# Renames the file into place, so that a running process keeps the file that it was started from.
# usage: replace MODE SOURCE NAME
replace() {
  install -m "$1" "$2" "$destdir$lib/.$3.new"
  mv -f "$destdir$lib/.$3.new" "$destdir$lib/$3"
}

mkdir -p "$destdir$lib" "$destdir${command%/*}" "$destdir${agent%/*}"
for file in "${native[@]}"; do replace 0755 "$dist/$file" "$file"; done
if [[ -f $dist/$xen_library ]]; then
  replace 0755 "$dist/$xen_library" "$xen_library"
  install -D -m 0644 "$here/xen/pacemaker.conf" "$destdir$xen_order"
fi
if [[ -n $node ]]; then
  for file in "${bundles[@]}"; do replace 0644 "$dist/$file" "$file"; done
  bash "$here/launcher.sh" "$node" | replace 0755 /dev/stdin kemari
else
  replace 0755 "$dist/kemari" kemari
fi
replace 0755 "$here/alert-agent.sh" alert-agent
replace 0755 "$here/libvirt-server.sh" libvirt-server
ln -sfn "$lib/kemari" "$destdir$command"
ln -sfn "$lib/kemari" "$destdir$agent"
install -D -m 0644 "$here/logrotate" "$destdir$logrotate"
install -D -m 0644 "$here/witness/${witness_unit##*/}" "$destdir$witness_unit"
install -D -m 0644 "$here/systemd/pacemaker.conf" "$destdir$stop_hook"
reload_units
install -m 0644 "$dist/$dtd" "$destdir$lib/$dtd"
for page in "${pages[@]}"; do
  install -D -m 0644 "$dist/$page" "$destdir$man/man${page##*.}/$page"
done
[[ ! -f $dist/kemari.bash ]] || install -D -m 0644 "$dist/kemari.bash" "$destdir$completion"

# usage: copy_folder SOURCE TARGET
copy_folder() {
  [[ -d $1 ]] || return 0
  rm -rf "${2:?}"
  mkdir -p "${2%/*}"
  cp -R "$1" "$2"
  chmod -R u=rwX,go=rX "$2"
}

for folder in apparmor monitoring; do copy_folder "$here/$folder" "$destdir$data/$folder"; done
copy_folder "$dist/notices" "$destdir$doc/notices"
# Only the single executable contains Node.js.
[[ -z $node ]] || rm -f "$destdir$doc/notices/nodejs.txt"
[[ -d $dist/notices ]] || echo "warning: the license notices were not installed: run 'npm run build' first" >&2
# Keep the source layout: messages cite docs/troubleshooting.md, and the pages link to the examples.
for folder in docs ocf/examples; do copy_folder "$here/../$folder" "$destdir$doc/$folder"; done
# The manual links to these two pages for the test harnesses and the methods of the measurements.
for page in test/README.md test/bench/README.md; do
  [[ ! -f $here/../$page ]] || install -D -m 0644 "$here/../$page" "$destdir$doc/$page"
done
[[ -d $here/../docs ]] ||
  echo "warning: the manual was not installed: copy docs/ and ocf/ next to packaging/ and run this again" >&2
echo "installed ocf:kemari:vm and $command"
