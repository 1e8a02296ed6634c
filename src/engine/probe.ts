// Runs `kemari-engine probe` and `compare-probes`.
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';

async function runTool(engine: string, args: readonly string[], input = ''): Promise<string> {
  const result = await execa(engine, args, { input, reject: false, timeout: limits.action_ms });
  if (!result.failed) return result.stdout;
  throw new AgentError('missing-requirement', result.stderr || String(result.shortMessage));
}

/**
 * @returns a description of the machine, for {@link compareProbes}
 * @throws AgentError missing-requirement with the error that a start would report
 */
export function probeSpec(engine: string, spec: string): Promise<string> {
  return runTool(engine, ['probe', '--', spec]);
}

export interface MachineDifference {
  /** Why the guest could not move between the two machines. */
  readonly description: string;
  readonly accelerators_differ: boolean;
}

/** The only field of a probe that the agent reads. See `native/src/guest/qemu/machine/fingerprint.rs`. */
const probe = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ fingerprint: v.object({ values: v.object({ accelerator: v.optional(v.string()) }) }) }),
);

function acceleratorOf(text: string): string | undefined {
  return v.parse(probe, text).fingerprint.values.accelerator;
}

/** @returns undefined if the guest can move between the two machines. @throws AgentError missing-requirement */
export async function compareProbes(
  engine: string,
  first: string,
  second: string,
): Promise<MachineDifference | undefined> {
  const description = await runTool(engine, ['compare-probes'], `[${first},${second}]`);
  if (description === '') return undefined;
  return { description, accelerators_differ: acceleratorOf(first) !== acceleratorOf(second) };
}
