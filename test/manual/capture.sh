#!/bin/bash
# Updates the sample output in the manual, or the recording of the demo.
# Needs root, and the build and the guest image that `npm run demo` creates.
# usage: capture.sh [demo]
set -euo pipefail
cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../.."
case $* in
'') name=capture ;;
demo) name=record-demo ;;
*) echo "usage: capture.sh [demo]" >&2 && exit 2 ;;
esac
program=cache/manual/$name.mjs
node_modules/.bin/esbuild "test/manual/$name.ts" --outfile="$program" --bundle --platform=node --format=esm \
	--packages=external --log-level=warning
exec node "$program"
