// Shared steps of the scenarios that compare `kemari status --check` with a restart of the whole cluster.
import { expect } from 'vitest';
import { waitFor } from '../../lab/wait-for.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { WAIT } from './boot-steps.js';

/** Cuts the power of all nodes, and starts the given ones. */
export async function restartSite(
  { lab }: ProtectedGuest,
  nodes: readonly string[] = lab.nodes,
): Promise<void> {
  await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
  await Promise.all(nodes.map((node) => lab.power.on(node)));
}

/** Waits until the check has this exit code and output on each of the nodes. Returns the last output. */
export function awaitCheck(
  { lab }: ProtectedGuest,
  nodes: readonly string[],
  code: 0 | 1,
  output: RegExp,
): Promise<string> {
  const probe = async (): Promise<string> => {
    const results = await Promise.all(
      nodes.map((node) => lab.exec(node, ['kemari', 'status', '--check'], WAIT)),
    );
    for (const { stdout, exit_code } of results) {
      expect(stdout).toMatch(output);
      expect(exit_code, stdout).toBe(code);
    }
    return results[0]?.stdout ?? '';
  };
  return waitFor(`the check to print ${output.source}`, probe, WAIT);
}
