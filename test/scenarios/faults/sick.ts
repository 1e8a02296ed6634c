// Reads the hazards of a guest as an operator's script does.
import { waitFor } from '../../lab/wait-for.js';
import type { ProtectedGuest } from '../protected-guest.js';

export interface Check {
  readonly exit_code: number | undefined;
  readonly state: string;
  readonly reason: string | null;
  readonly hazards: readonly {
    readonly reason: string;
    readonly next_step: string;
    readonly cause?: { readonly code: string; readonly node: string };
    readonly delay_ms?: number;
  }[];
}

export async function check({ lab, resource }: ProtectedGuest, node: string): Promise<Check> {
  const { exit_code, stdout } = await lab.exec(node, ['kemari', 'status', '--check', '--json', resource]);
  const { protection, hazards } = JSON.parse(stdout) as Pick<Check, 'hazards'> & { protection: Check };
  return { exit_code, state: protection.state, reason: protection.reason, hazards };
}

/** Waits for the 30 s in which `node` must report a hazard, with the reason `code` if one is given. */
export function reported(guest: ProtectedGuest, node: string, code?: string): Promise<Check> {
  const hasHazard = async () => {
    const found = await check(guest, node);
    return found.hazards.some(({ cause }) => code === undefined || cause?.code === code) && found;
  };
  return waitFor('a hazard', hasHazard, { timeout_ms: 30_000, interval_ms: 1000 });
}

export async function passes(guest: ProtectedGuest, node: string): Promise<void> {
  const hasPassed = async () => (await check(guest, node)).exit_code === 0;
  await waitFor('kemari status --check to pass', hasPassed, { timeout_ms: 120_000, interval_ms: 1000 });
}
