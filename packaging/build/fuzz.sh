#!/usr/bin/env bash
# Builds the fuzz targets with libFuzzer instrumentation, overflow checks and AddressSanitizer. RUSTC_BOOTSTRAP enables
# the unstable sanitizer flag on the pinned stable compiler.
set -euo pipefail
cd "$(dirname "$0")/../../native/fuzz"

flags=(
  "--cfg fuzzing"
  "-Cpasses=sancov-module"
  "-Cllvm-args=-sanitizer-coverage-level=4"
  "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters"
  "-Cllvm-args=-sanitizer-coverage-pc-table"
  "-Cllvm-args=-sanitizer-coverage-trace-compares"
  "-Zsanitizer=address"
  "-Ccodegen-units=1"
)
# With an explicit --target, Cargo does not apply these flags to build scripts and macros.
RUSTC_BOOTSTRAP=1 RUSTFLAGS="${flags[*]}" cargo build --release --locked --features fuzzer --bins --target "$(uname -m)-unknown-linux-gnu"
