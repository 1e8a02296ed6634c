#!/usr/bin/env bash
# Prints a script that runs the adjacent kemari.cjs. It names Node.js by its path, because Pacemaker has its own PATH.
#   packaging/launcher.sh NODE
set -euo pipefail

node=${1:?usage: launcher.sh NODE}
cat <<SCRIPT
#!/bin/sh
self=\$(command -p readlink -f "\$0")
exec '${node//\'/\'\\\'\'}' "\${self%/*}/kemari.cjs" "\$@"
SCRIPT
