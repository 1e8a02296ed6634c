// `kemari drill` on a tuned cluster. Pacemaker numbers the instances of a clone by node, so each node is a case of its own.
import { beforeAll, expect, test } from 'vitest';
import { failuresOf } from '../../../src/pacemaker/cluster-status.js';
import { useProtectedGuest } from '../hooks.js';
import { kemari, outputOf } from '../operations/disk-commands.js';
import { installRemoteShell, RSH_OPTION, withRemoteShell } from '../operations/remote-shell.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { doctorFindings, tunedGuest } from './tuned-guest.js';

export function drillScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await tunedGuest(debian);
    await installRemoteShell(guest);
  });
  useProtectedGuest(() => guest);

  test('a passed drill leaves no failure, whichever node is its target', async () => {
    const { lab, resource } = guest;
    const remaining = new Set(lab.nodes);
    while (remaining.size > 0) {
      const { primary, secondary } = await guest.armed();
      expect(remaining.delete(primary)).toBe(true);
      await lab.idle(primary);
      const result = await withRemoteShell(guest, secondary, () =>
        kemari(guest, primary, 'drill', '--yes', '--json', ...RSH_OPTION),
      );
      expect(outputOf(result)).toMatchObject({ result: 'passed', node: primary });
      expect(failuresOf(await lab.status(primary), resource)).toEqual([]);
      expect(await lab.node(primary).run(['cibadmin', '--query'])).not.toMatch(/fail-count|asyncmon/);
      await guest.armed();
      const findings = await doctorFindings(guest);
      expect(findings.filter(({ says }) => says.includes('failed on'))).toEqual([]);
    }
  });
}
