import { readFile, rm } from 'node:fs/promises';
import { execa } from 'execa';
import type { ResourcePaths } from '../common/paths.js';

const COMMAND_TIMEOUT_MS = 3000;

/**
 * Removes the macvtap devices and Open vSwitch ports of an engine that was killed. The engine lists
 * the commands (native/src/network/cleanup.rs). Never throws, because such a leftover cannot run a guest.
 */
export async function cleanUpNetwork({ run_dir }: Pick<ResourcePaths, 'run_dir'>): Promise<void> {
  const file = `${run_dir}/network-cleanup`;
  const lines = (await readFile(file, 'utf8').catch(() => '')).split('\n');
  // A line without its line break is incomplete.
  const commands = lines.slice(0, -1).map((line) => line.split(' '));
  if (commands.length === 0) return;
  const options = { reject: false, timeout: COMMAND_TIMEOUT_MS };
  await Promise.allSettled(
    commands.map(async ([program = '', ...args]) => await execa(program, args, options)),
  );
  await rm(file, { force: true }).catch(() => undefined);
}
