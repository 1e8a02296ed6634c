// Runs the demo scenario as a test.
import { expect, onTestFinished } from 'vitest';
import { Lab } from '../../lab/lab.js';
import { Narrator } from './narrator.js';
import { promises } from './result.js';
import { DemoStory } from './story.js';

/** `pacemaker` is part of the version string that the hosts must report. */
export async function verifyDemo(debian: string | undefined, pacemaker: string): Promise<void> {
  const lab = await Lab.up({ debian });
  let failed = true;
  onTestFinished(async () => {
    await lab.down({ keepLogs: failed });
    if (failed) console.error(`the hosts' logs are in ${lab.run}`);
  });
  const { result, survivor } = await new DemoStory(lab, new Narrator()).tell();
  for (const [kept, text] of promises(result, survivor)) expect(kept, text).toBe(true);
  expect(result.checkpoints).toBeGreaterThan(100);
  expect(result.answers).toBeGreaterThan(100);
  expect(await lab.node(survivor).run(['pacemakerd', '--version'])).toContain(pacemaker);
  // Pacemaker logs an assertion when it rejects the agent's metadata.
  const log = await lab.node(survivor).run(['cat', '/var/log/pacemaker/pacemaker.log']);
  expect(log.split('\n').filter((line) => line.includes('assertion'))).toEqual([]);
  failed = false;
}
