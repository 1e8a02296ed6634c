// Runs `kemari-engine probe` and `compare-probes`.
import { execa } from 'execa';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';

async function runTool(engine: string, args: readonly string[], input = ''): Promise<string> {
  const result = await execa(engine, args, { input, reject: false, timeout: limits.action_ms });
  if (!result.failed) return result.stdout;
  throw new AgentError('missing-requirement', result.stderr || String(result.shortMessage));
}

/**
 * @returns a description of the machine, whose format only the engine knows
 * @throws AgentError missing-requirement with the error that a start would report
 */
export function probeSpec(engine: string, spec: string): Promise<string> {
  return runTool(engine, ['probe', '--', spec]);
}

/** @returns why the guest could not move between the two machines, or undefined. @throws AgentError missing-requirement */
export async function compareProbes(
  engine: string,
  first: string,
  second: string,
): Promise<string | undefined> {
  return (await runTool(engine, ['compare-probes'], `[${first},${second}]`)) || undefined;
}
