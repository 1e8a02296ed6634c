#!/usr/bin/env bash
# Builds the engine and its preload library from the locked crates and puts them into dist/,
# with their license notices.
set -euo pipefail
cd "$(dirname "$0")/../.."

if ! command -v cargo >/dev/null; then
  echo "cargo is not on PATH: install Rust with rustup (native/rust-toolchain.toml names the version)" >&2
  exit 1
fi
(cd native && cargo build --release --locked --workspace)
target=$(cd native && realpath "${CARGO_TARGET_DIR:-target}")
mkdir -p dist
# The installed library has another name than the built one.
declare -A built=([kemari-engine]=kemari-engine [libkemari_qemu.so]=libkemari_preload.so)
for file in "${!built[@]}"; do
  # Renamed into place, so that an engine that is running keeps its file.
  install -m 0755 "$target/release/${built[$file]}" "dist/.$file.new"
  mv -f "dist/.$file.new" "dist/$file"
  echo "built dist/$file"
done
node packaging/build/native-notices.mjs
