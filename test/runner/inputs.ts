// Decides on which files the result of a suite depends: the product, the shared harness and the suite's own files.
// A file counts as shared unless a rule here assigns it to suites, so an unknown file outdates every result.
import { posix } from 'node:path';
import { DURATIONS_FILE } from './durations.js';
import { runsTest } from './select.js';
import { isModel, type Scope } from './stages.js';
import type { Suite } from './suites.js';

const QEMU_TESTS = 'native/tests/qemu/';
const QEMU_MODULE = /^native\/tests\/qemu\/(?!common\/|main\.rs)(\w+)/;
const TEST_BINARY = /^native\/tests\/(?!common\/|qemu\/)(\w+)/;
const SCENARIO_FOLDER = /^test\/scenarios\/([^/]+)\//;
/** The agent and its harnesses. Only Vitest files and scripts run them. The runner and the host VM also serve the Rust tests. */
const AGENT_CODE = /^(?:src\/|test\/(?!runner\/|host-vm\/).*\.ts$)/;

function runsQemuModule(suite: Suite, module: string): boolean {
  const prefixes = [...(suite.qemu ?? []), ...(suite.repeats ?? [])];
  return runsTest(suite, 'qemu', `${module}::`) || prefixes.some((one) => one.startsWith(`${module}::`));
}

function runsTestBinary({ checks = [], kvm }: Suite, binary: string): boolean {
  if (isModel(binary)) return checks.includes('all-models');
  return (kvm?.binaries ?? []).some(({ target }) => target.includes(binary));
}

/** Whether the stages of `suite` with this scope depend on `file` even if nothing imports it. */
function isDirectInput(suite: Suite, scope: Scope, file: string): boolean {
  if (file === DURATIONS_FILE) return false;
  if (suite.reads?.some((prefix) => file.startsWith(prefix)) === true) return true;
  if (file.startsWith('.github/')) return false;
  const is_all = scope === 'all';
  if (file.endsWith('.md') || file.startsWith('docs/')) return is_all && suite.ships_manual === true;
  if (file.endsWith('.test.ts')) return is_all && runsTest(suite, 'vitest', file);
  const folder = SCENARIO_FOLDER.exec(file)?.[1];
  if (folder !== undefined) return is_all && folder === suite.name;
  if (AGENT_CODE.test(file)) return is_all && (suite.vitest ?? suite.script) !== undefined;
  const module = QEMU_MODULE.exec(file)?.[1];
  if (module !== undefined) return runsQemuModule(suite, module);
  const binary = TEST_BINARY.exec(file)?.[1];
  return binary === undefined || runsTestBinary(suite, binary);
}

/** The files that a test or a helper imports. A QEMU test imports a whole top-level module. */
export function importsOf(file: string, text: string, files: readonly string[]): string[] {
  const captures = (pattern: RegExp) => [...text.matchAll(pattern)].map(([, one = '']) => one);
  if (file.startsWith(QEMU_TESTS)) {
    const modules = new Set(captures(/\bcrate::(\w+)/g));
    return files.filter((other) => modules.has(QEMU_MODULE.exec(other)?.[1] ?? ''));
  }
  if (!file.endsWith('.ts')) return [];
  return captures(/(?:from |import[ (])'(\.[^']*)\.js'/g).map((path) =>
    posix.join(posix.dirname(file), `${path}.ts`),
  );
}

/** @param imports the imports of each file of the tree */
export function inputsOf(
  suite: Suite,
  scope: Scope,
  imports: ReadonlyMap<string, readonly string[]>,
): Set<string> {
  const inputs = new Set([...imports.keys()].filter((file) => isDirectInput(suite, scope, file)));
  // The loop also visits the files that it adds.
  for (const file of inputs) for (const imported of imports.get(file) ?? []) inputs.add(imported);
  return inputs;
}
