#!/bin/sh
# Serves one libvirt client on standard input and output. See docs/virsh.md.
# A local client passes no arguments. Over SSH, the client takes this program for netcat: it probes with -q, then passes -U SOCKET.
[ "${1:-}" != -q ] || exit 0
# The client's PATH may lack Pacemaker's tools.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
exec "$(dirname "$0")/kemari" libvirt-server
