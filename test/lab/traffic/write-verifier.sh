#!/bin/bash
# Asks the guest to write consecutive entries and prints the number of each entry that it acknowledges as durable.
# Exits at EOF on stdin or on a reply timeout. In REQUEST and REPLY, %d is the entry number.
# usage: write-verifier.sh ADDRESS PORT FIRST-ENTRY REQUEST REPLY PAUSE-SECONDS
set -euo pipefail
exec 3<>"/dev/tcp/$1/$2"
for ((number = $3; ; number++)); do
	echo "${4//%d/$number}" >&3
	read -r -t 60 -u 3 answer
	[ "$answer" = "${5//%d/$number}" ] || { echo "unexpected reply from the guest: $answer" >&2 && exit 1; }
	echo "$number"
	# stdin becomes readable only at EOF, so this read times out until then.
	[ "$6" = 0 ] || read -r -t "$6" || :
	! read -r -t 0 || exit 0
done
