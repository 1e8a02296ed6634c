#!/usr/bin/env bash
# Runs all static checks for TypeScript, Rust, shell and the dependencies, then lists those that failed.
# usage: lint.sh [--only CHECK | --skip CHECK]
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1

only='' skip=''
case $#:${1:-} in
  0:) ;;
  2:--only) only=$2 ;;
  2:--skip) skip=$2 ;;
  *)
    echo "usage: npm run lint [-- --only CHECK | --skip CHECK]" >&2
    exit 2
    ;;
esac

names=()
failed=()
check() {
  local name=$1
  shift
  names+=("$name")
  [[ $name == "${only:-$name}" && $name != "$skip" ]] || return 0
  echo "== $name"
  "$@" || failed+=("$name")
}

# Exit code 77 means that the check was skipped.
dependencies() { bash packaging/build/dependencies.sh "$1" || (($? == 77)); }
in_native() { (cd native && "$@"); }
in_fuzz() { (cd native/fuzz && "$@"); }

shell_scripts() {
  git ls-files -z --cached --others --exclude-standard |
    while IFS= read -r -d '' file; do
      [[ -f $file ]] || continue
      case $file in
        *.sh) printf '%s\0' "$file" ;;
        *.ts | *.mjs | *.json | *.rs | *.md) ;;
        *) head -c 64 "$file" | tr -d '\0' | head -n 1 | grep -Eq '^#!.*\b(ba|da|)sh\b' && printf '%s\0' "$file" ;;
      esac
    done
}
# -x: follow the files that a script sources.
shell_check() { shell_scripts | xargs -0 -r shellcheck -x; }

# ESLint's cache would miss a change of an imported type.
check eslint npx --no-install eslint .
check prettier npx --no-install prettier --check --log-level warn --cache --cache-strategy content --cache-location cache/lint/prettier.json .
check tsc npx --no-install tsc --noEmit --incremental --tsBuildInfoFile cache/lint/tsc.json
check rustfmt in_native cargo fmt --all --check
check rustfmt-fuzz in_fuzz cargo fmt --check
# The incremental cache of the dev profile would slow the first run.
check clippy in_native env CARGO_INCREMENTAL=0 cargo clippy --locked --workspace --all-targets -- -D warnings
# Reuse the engine's compiled dependencies. The libFuzzer binaries are not linked.
check clippy-fuzz in_fuzz cargo clippy --locked --all-targets --target-dir ../target -- -D warnings
check shellcheck shell_check
check cargo-deny dependencies policy
# A new advisory must not fail an unrelated change, so these checks run only on request.
for name in crate-advisories npm-advisories; do
  if [[ $name == "$only" ]]; then check "$name" dependencies "$name"; else names+=("$name"); fi
done

if [[ -n $only$skip && " ${names[*]} " != *" $only$skip "* ]]; then
  echo "unknown check \"$only$skip\"; choose from: ${names[*]}" >&2
  exit 2
fi
if ((${#failed[@]})); then
  echo "lint failed: ${failed[*]}" >&2
  exit 1
fi
echo "lint passed"
