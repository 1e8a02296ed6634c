// Loads the part of the program that a monitor does not need.
//
// Pacemaker starts a process for every monitor, so the executable's main file loads the rest of the program only on demand.
// Actions set no V8 flags, because any flag invalidates the code cache. A start-up snapshot takes as long to copy as it saves.
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { getRawAsset, isSea } from 'node:sea';
import { Script } from 'node:vm';
import type { Program } from './program.js';

const FILE = 'kemari-program.cjs';

/** Loads the full program from the executable's assets, or from the adjacent file under plain node. */
export function loadProgram(): Program {
  if (isSea()) return fromExecutable();
  const file = join(__dirname, FILE);
  return (createRequire(file)(file) as { program: Program }).program;
}

/** Evaluates the CommonJS bundle with the code cache from the build. */
function fromExecutable(): Program {
  const script = new Script(asset('program').toString('latin1'), {
    filename: FILE,
    cachedData: asset('program-code'),
  });
  const module = { exports: {} as { program: Program } };
  const wrapped = script.runInThisContext() as (...given: unknown[]) => void;
  wrapped(
    module.exports,
    createRequire(process.execPath),
    module,
    process.execPath,
    dirname(process.execPath),
  );
  return module.exports.program;
}

/** Returns an asset without copying it. */
function asset(name: string): Buffer {
  return Buffer.from(getRawAsset(name) as ArrayBuffer);
}
