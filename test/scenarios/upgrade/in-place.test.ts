// The current agent manages the supervisors and engines that the last release has started.
import { expect, test } from 'vitest';
import { moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { RESOURCE } from '../protected-guest.js';
import { rollingUpgrade, underLoad } from './procedure.js';
import { expectEngine, install, startLastRelease } from './releases.js';

test('an installation in place: the new agent manages the old processes until a rolling restart', async (context) => {
  const guest = await startLastRelease(context);
  const { lab } = guest;
  await underLoad(guest, async (settle) => {
    for (const node of lab.nodes) await install(guest, node);

    // The new agent drives the old supervisors. The old engine starts a QEMU for the role reversal.
    const target = guest.other(await settle());
    await lab.node(target).run(moveCommand(RESOURCE, target), { timeout_ms: 120_000 });
    expect(await settle()).toBe(target);

    // Each old engine restarts its supervisor from the new executable.
    for (const node of lab.nodes) {
      const host = lab.node(node);
      const pidOfSupervisor = async (): Promise<number> => {
        const record = await host.run(['cat', `/run/kemari/${RESOURCE}/processes.json`]);
        return (JSON.parse(record) as { supervisor: { pid: number } }).supervisor.pid;
      };
      const old = await pidOfSupervisor();
      await host.run(['kill', '-KILL', String(old)]);
      await waitFor('a new supervisor', async () => (await pidOfSupervisor()) !== old, {
        timeout_ms: 60_000,
      });
      await settle();
      await expectEngine(guest, node, 'last release');
    }

    await rollingUpgrade(guest, settle, () => Promise.resolve());
    for (const node of lab.nodes) await expectEngine(guest, node, 'current');
    expect(await lab.node(target).run(['crm_mon', '--output-as=xml'])).not.toContain('fail-count=');
  });
});
