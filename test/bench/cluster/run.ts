// Runs the cluster benchmarks, each on a new cluster.
import type { Narrator } from '../../scenarios/demo/narrator.js';
import { isWanted, type Arguments } from '../arguments.js';
import { Attempts } from '../attempts.js';
import type { Run } from '../run.js';
import { CLUSTER } from './measure.js';

export async function measureCluster(wanted: Arguments, narrator: Narrator): Promise<Run> {
  const attempts = new Attempts(narrator);
  for (const measure of CLUSTER.filter(({ name }) => isWanted(wanted, name)))
    await attempts.make(measure, (findings) => measure.run(wanted.settings, findings));
  const { findings, failures } = attempts;
  return { findings, failures, accel: undefined };
}
