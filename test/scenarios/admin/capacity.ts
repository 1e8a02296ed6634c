// Two VMs of 160 MiB share nodes with hv_memory=400. The first one grows, and the second one must never notice.
import { afterAll, beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { startTraffic } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { shell } from './boot-steps.js';
import { awaitCheck, followNextStep } from './check-steps.js';

export function capacityScenarios(debian?: string): void {
  let grown: ProtectedGuest;
  let neighbour: ProtectedGuest;
  const run = (line: string): Promise<string> => shell(grown, 'n1', line);
  const memory = async (resource: string): Promise<string> =>
    (await run(`crm_resource -r ${resource} --utilization --get-parameter hv_memory`)).trim();

  beforeAll(async () => {
    grown = await ProtectedGuest.hosts({ debian });
    neighbour = new ProtectedGuest(grown.lab, 2);
    await run('pcs property set placement-strategy=balanced');
    await run('pcs node utilization n1 cpu=8 hv_memory=400; pcs node utilization n2 cpu=8 hv_memory=400');
    await grown.create({ memory_mib: 160 });
  });
  afterAll(() => grown.lab.down());

  test('a new VM runs where it fits, and status names the node that lacks the capacity', async () => {
    await run('pcs node utilization n2 hv_memory=200');
    await writeDomain(grown.lab, 'vm2', domainXml({ number: 2, memory_mib: 160 }));
    await grown.lab.node('n1').run(createCommand('vm2'));
    const output = await awaitCheck(
      neighbour,
      1,
      /hv_memory=160 of vm2 exceeds the free capacity on n2[^]*n1 +primary/,
    );
    await followNextStep(neighbour, output);
    await awaitCheck(neighbour, 0, /vm2: protected/);
    expect([await memory('vm1'), await memory('vm2')]).toEqual(['160', '160']);
    expect(await grown.coldBoots()).toBe(1);
  });

  test('more memory for one VM is a hazard, and that VM waits until the nodes have room', async () => {
    const connection = await startTraffic(neighbour);
    const promotions = await neighbour.promotions();
    await writeDomain(grown.lab, 'vm1', domainXml({ memory_mib: 256 }));
    await awaitCheck(
      grown,
      1,
      /HAZARD +vm1 could not start on n\d again: hv_memory=256 of vm1 would stop vm2/,
    );

    const secondary = await grown.secondary();
    await run(`pcs resource ban vm1-clone ${secondary} --wait; pcs resource clear vm1-clone --wait`);
    await grown.protected();
    expect(await memory('vm1')).toBe('160');

    await run('pcs resource disable vm1-clone --wait; pcs resource enable vm1-clone');
    const output = await awaitCheck(
      grown,
      1,
      /\(down\)\n +reason +vm1_start_0 failed .* would stop vm2 on n1, n2/,
    );
    await grown.lab.settled(60_000);
    await awaitCheck(neighbour, 0, /vm2: protected/);
    await followNextStep(grown, output);
    await awaitCheck(grown, 0, /vm1: protected/);
    expect(await memory('vm1')).toBe('256');
    expect(await neighbour.promotions()).toBe(promotions);
    await connection.answered(20);
  });
}
