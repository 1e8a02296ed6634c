// Writes the license notices of the engine and the preload library.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatNotices, linkedCrates, writeNotices } from './notices.mjs';

// rustup selects the toolchain by the working directory.
const options = { cwd: new URL('../../native', import.meta.url), encoding: 'utf8', maxBuffer: 64 << 20 };
const run = (program, ...args) => execFileSync(program, args, options).trim();

const host = run('rustc', '--print', 'host-tuple');
const metadata = run('cargo', 'metadata', '--locked', '--format-version=1', `--filter-platform=${host}`);
const title = 'kemari-engine and libkemari_qemu.so contain code from these Rust crates.';
writeNotices('crates.txt', formatNotices(title, linkedCrates(JSON.parse(metadata))));

const library = join(run('rustc', '--print', 'sysroot'), 'share/doc/rust/COPYRIGHT-library.html');
if (existsSync(library)) writeNotices('rust-std.html', readFileSync(library, 'utf8'));
else console.warn(`warning: ${library} does not exist: to build packages, install Rust with rustup`);
