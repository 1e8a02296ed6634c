#!/bin/bash
# Updates the sample output in the manual. Needs root, and the build and the guest image that `npm run demo` creates.
# usage: capture.sh
set -euo pipefail
cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/../.."
program=cache/manual/capture.mjs
node_modules/.bin/esbuild test/manual/capture.ts --outfile="$program" --bundle --platform=node --format=esm \
	--packages=external --log-level=warning
exec node "$program"
