// Runs the agent benchmark.
import type { Lab } from '../../lab/lab.js';
import type { Narrator } from '../../scenarios/demo/narrator.js';
import { isWanted, type Arguments } from '../arguments.js';
import { Attempts } from '../attempts.js';
import type { Run } from '../run.js';
import { AGENT } from './measure.js';
import { setStage } from './stage.js';

/** Requires a running cluster. */
export async function measureAgent(lab: Lab, wanted: Arguments, narrator: Narrator): Promise<Run> {
  const attempts = new Attempts(narrator);
  const stage = await narrator.wait(
    'start a protected guest and a libvirt guest on the same host',
    setStage(lab),
  );
  for (const measure of AGENT.filter(({ name }) => isWanted(wanted, name)))
    await attempts.make(measure, (findings) => measure.run(stage, wanted.settings, findings));
  const { findings, failures } = attempts;
  return { findings, failures, accel: stage.accel };
}
