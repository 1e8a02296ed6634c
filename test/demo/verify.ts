// Runs the demo scenario as a test.
import { expect, onTestFinished } from 'vitest';
import { RELEASES, lostFields, released } from '../fixtures/released.js';
import { Lab } from '../lab/lab.js';
import { Reporter } from './reporter.js';
import { checkGuarantees } from './result.js';
import { DEMO_CLUSTER, DemoScenario } from './scenario.js';

/** `pacemaker` is part of the version string that the hosts must report. */
export async function verifyDemo(debian: string | undefined, pacemaker: string): Promise<void> {
  const lab = await Lab.up({ ...DEMO_CLUSTER, debian });
  onTestFinished(() => lab.down());
  const { result, survivor } = await new DemoScenario(lab, new Reporter()).run();
  for (const [kept, text] of checkGuarantees(result, survivor)) expect(kept, text).toBe(true);
  expect(result.checkpoints).toBeGreaterThan(100);
  expect(result.answers).toBeGreaterThan(100);
  expect(await lab.node(survivor).run(['pacemakerd', '--version'])).toContain(pacemaker);
  // Pacemaker logs an assertion when it rejects the agent's metadata.
  const log = await lab.node(survivor).run(['cat', '/var/log/pacemaker/pacemaker.log']);
  expect(log.split('\n').filter((line) => line.includes('assertion'))).toEqual([]);
  for (const node of lab.nodes) {
    await expectReleasedFields(lab, node, node === survivor ? 'secondary' : 'primary');
  }
}

/** `kemari status --json` has every field that a release printed. */
async function expectReleasedFields(lab: Lab, node: string, role: string): Promise<void> {
  const list = JSON.parse(await lab.node(node).run(['kemari', 'status', '--json'])) as unknown[];
  expect(list).toMatchObject([{ engine: { role } }]);
  const lost = RELEASES.flatMap((release) =>
    lostFields(JSON.parse(released(release, `status-${role}.json`)), list),
  );
  // The keys of peer_disks are node names, not fields. The demo's guest has no TPM and no drive.
  expect(lost.filter((path) => !/\.(peer_disks\.\w+(\.tpm)?|engine\.drives)$/.test(path))).toEqual([]);
}
