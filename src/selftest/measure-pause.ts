// Runs `kemari-engine measure-pause` with a guest of a domain's size. See native/src/selftest/scatter.rs.
import * as v from 'valibot';
import type { Environment } from '../common/paths.js';
import type { Reporter } from '../disks/reporter.js';
import type { Vm } from '../domain/vm.js';
import { availableMemoryMib } from '../host/resources.js';
import { sizeLike } from './machine.js';
import { requireMemory, requireReserve } from './memory.js';
import { scatteredWrites, type ScatteredWrites } from './report.js';
import { runEngine, type Job } from './run.js';

const line = v.pipe(
  v.string(),
  v.parseJson(),
  v.variant('kind', [
    v.object({
      kind: v.literal('progress'),
      activity: v.string(),
      done_bytes: v.number(),
      total_bytes: v.number(),
    }),
    v.object({ kind: v.literal('result'), ...scatteredWrites.entries }),
  ]),
);

/** @throws AgentError missing-requirement if this host cannot hold the guest of {@link measurePause} twice */
export async function checkMemoryFor(domain: Vm): Promise<void> {
  requireMemory(sizeLike(domain).memory_mib, (await availableMemoryMib()) ?? 0);
}

/** Leaves no file and no process behind. @throws AgentError if the measurement fails or is cancelled */
export async function measurePause(
  job: Job,
  env: Environment,
  reporter: Reporter,
  signal: AbortSignal,
): Promise<ScatteredWrites> {
  await checkMemoryFor(job.domain);
  const onLine = async (text: string): Promise<void> => {
    const parsed = v.parse(line, text);
    if (parsed.kind !== 'progress') return;
    reporter.progress(parsed.activity, parsed.done_bytes, parsed.total_bytes);
    requireReserve((await availableMemoryMib()) ?? 0);
  };
  const tool = { words: ['measure-pause'], size: sizeLike(job.domain), onLine };
  return v.parse(scatteredWrites, JSON.parse(await runEngine(job, tool, env, signal)));
}
