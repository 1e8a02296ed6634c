#!/bin/bash
# Runs a shell command in a disposable copy of ROOT, in the current directory. FOLDER is an empty directory for temporary files.
# Run this script in private mount and network namespaces.
# usage: disposable.sh ROOT FOLDER LINE
set -euo pipefail
root=$1 folder=$2 line=$3
mkdir "$folder"/{layers,tmp}
mount -t tmpfs tmpfs "$folder/layers"
mkdir "$folder"/layers/{upper,work,root}
mount -t overlay -o "lowerdir=$root,upperdir=$folder/layers/upper,workdir=$folder/layers/work" overlay "$folder/layers/root"
exec bash "$(dirname "$0")/../../lab/debian/enter.sh" "$folder/layers/root" "$folder/tmp" "$PWD" -- \
	env --chdir="$PWD" TMPDIR="$folder/tmp" bash -ec "$line"
