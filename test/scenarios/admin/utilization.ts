// A higher utilization reaches the CIB only if the scheduler would stop nothing for it.
import { dirname } from 'node:path';
import { expect } from 'vitest';
import { checkCapacity } from '../../../src/actions/check-capacity.js';
import { pathsOf } from '../../../src/common/paths.js';
import { readParameters } from '../../../src/pacemaker/parameters.js';
import { cib, modifyCib, setUtilization } from '../../../src/pacemaker/tools.js';
import { raisingUpdate, updateUtilization } from '../../../src/pacemaker/update-utilization.js';
import type { Utilization } from '../../../src/pacemaker/utilization.js';
import { copyOf } from '../../../src/pacemaker/what-if/cib-copy.js';
import { testWithPacemaker as test, type CibFile } from '../../fixtures/cib-file.js';
import { countRuns, limitMemory, multiplyVms, placed, protectedCib, setAttribute } from './what-if-steps.js';

const PROTECTED = ['Promoted n1', 'Unpromoted n2'];
const memory = (mib: number): Utilization => [['hv_memory', String(mib)]];

export function utilizationTests(debian?: string): void {
  /** Two VMs of 256 MiB. */
  async function twoVms(...memory_mib: readonly number[]): Promise<CibFile> {
    const file = await protectedCib(debian);
    await multiplyVms(file, 2);
    await limitMemory(file, ...memory_mib);
    return file;
  }

  test('a value that would stop another VM is written only after the remedy', async () => {
    const file = await twoVms(600, 600);
    const before = await file.text();
    await setUtilization('vm1', 'hv_memory', '400');
    expect(await placed(file, 'vm2')).toEqual([]);
    await file.edit(() => before);

    const overflow = await updateUtilization('vm1', memory(400));
    expect(overflow?.message).toMatch(/^hv_memory=400 of vm1 would stop vm2 on n1, n2: .* n2 hv_memory=656$/);
    expect(await file.text()).toBe(before);
    await file.follow(overflow?.message ?? '');
    expect(await updateUtilization('vm1', memory(400))).toBeUndefined();
    expect(await file.text()).toContain('id="vm1-utilization-hv_memory" name="hv_memory" value="400"');
    expect([await placed(file), await placed(file, 'vm2')]).toEqual([PROTECTED, PROTECTED]);
  });

  test('a VM that would lose its own replica overflows only that node', async () => {
    await twoVms(1000, 600);
    expect(await updateUtilization('vm2', memory(400))).toEqual({
      nodes: ['n2'],
      message: expect.stringMatching(
        /of vm2 exceeds the free capacity on n2: .*: pcs node utilization n2 hv_memory=656$/,
      ) as string,
    });
  });

  test('a node on which the start has failed still counts', async () => {
    const file = await twoVms(1000, 600);
    await setAttribute('fail-count-vm1#start_0', 'INFINITY', ['n2']);
    await file.settle();
    expect((await updateUtilization('vm1', memory(400)))?.nodes).toEqual(['n2']);
  });

  test.for([
    'pcs resource meta vm2 is-managed=false',
    'pcs node maintenance n1',
    'pcs property set maintenance-mode=true',
  ])('a VM keeps its room after: %s', async (command) => {
    const file = await twoVms(600, 600);
    await file.follow(command);
    expect((await updateUtilization('vm1', memory(400)))?.message).toContain('would stop vm2 on n1, n2');
  });

  test.for([
    ['false', 'would stop web on n1'],
    ['true', 'fits'],
  ] as const)(
    'beside a VirtualDomain guest with allow-migrate=%s, a higher value %s',
    async ([value, effect]) => {
      const file = await protectedCib(debian);
      await limitMemory(file, 600, 1000);
      await file.add(
        'resources',
        `<primitive id="web" class="ocf" provider="heartbeat" type="VirtualDomain">
      <meta_attributes id="web-meta"><nvpair id="web-migrate" name="allow-migrate" value="${value}"/></meta_attributes>
      <utilization id="web-size"><nvpair id="web-memory" name="hv_memory" value="256"/></utilization></primitive>`,
      );
      await file.add('constraints', '<rsc_location id="web-on" rsc="web" node="n1" score="100"/>');
      await file.settle();
      expect((await updateUtilization('vm1', memory(400)))?.message ?? 'fits').toContain(effect);
    },
  );

  test('a VM without utilization gets its values', async () => {
    const file = await twoVms(600, 600);
    await file.edit((xml) => xml.replace(/<utilization id="vm1-.*?<\/utilization>/s, ''));
    expect(await updateUtilization('vm1', [['cpu', '2'], ...memory(300)])).toBeUndefined();
    expect(await file.text()).toMatch(
      /<utilization id="vm1-utilization">\s*<[^>]*"cpu" value="2"\/>\s*<[^>]*"hv_memory" value="300"/,
    );
  });

  test('an update no longer matches after another VM has grown', async () => {
    const file = await twoVms(600, 600);
    const update = raisingUpdate(copyOf(await cib()), 'vm1', memory(320));
    expect(await updateUtilization('vm2', memory(320))).toBeUndefined();
    await expect(modifyCib(update)).rejects.toThrow('cibadmin failed');
    expect([await placed(file), await placed(file, 'vm2')]).toEqual([PROTECTED, PROTECTED]);
  });

  test('a lower value, and any value without a placement-strategy, needs no run of the scheduler', async () => {
    const file = await protectedCib(debian);
    const runs = await countRuns(file, async () => {
      await updateUtilization('vm1', memory(4096));
      await limitMemory(file, 600, 600);
      await updateUtilization('vm1', memory(128));
    });
    expect(runs).toBe(0);
    expect(await file.text()).toContain('name="hv_memory" value="128"');
  });

  test('the check of the next boot asks the scheduler once for each size, also with twenty VMs', async () => {
    const file = await protectedCib(debian);
    await multiplyVms(file, 20);
    await limitMemory(file, 5200, 5200);
    const env = { OCF_RESOURCE_INSTANCE: 'vm1' };
    const paths = { ...pathsOf('vm1', env), run_dir: dirname(file.path) };
    const check = (memory_mib: number) => checkCapacity(paths, { vcpus: 1, memory_mib }, readParameters(env));
    const refuse = () => expect(check(400)).rejects.toThrow(/would stop vm\d+ on n1, n2/);
    const began = performance.now();
    expect(await countRuns(file, refuse)).toBe(2);
    console.log(`the capacity for one of twenty VMs: 2 runs, ${Math.round(performance.now() - began)} ms`);
    expect(await countRuns(file, refuse)).toBe(0);
    expect(await countRuns(file, () => check(300))).toBe(2);
  });
}
