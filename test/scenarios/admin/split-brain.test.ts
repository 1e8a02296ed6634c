// Follows "Split brain" in docs/troubleshooting.md. The tests share one VM with a replicated disk.
import { expect, test } from 'vitest';
import { waitFor } from '../../lab/wait-for.js';
import type { ProtectedGuest } from '../protected-guest.js';
import {
  WAIT,
  awaitReason,
  coldBoots,
  shell,
  stamp,
  stamps,
  startAlone,
  useNodeLossCluster,
} from './boot-steps.js';

let guest: ProtectedGuest;
useNodeLossCluster((started) => (guest = started));

async function discard(loser: string): Promise<void> {
  await shell(guest, loser, `pcs resource ban vm1-clone ${loser}; crm_resource --wait`);
  await shell(guest, loser, 'kemari invalidate vm1 --force');
  await shell(guest, loser, `pcs resource clear vm1-clone ${loser}`);
}

/** The commands of "Split brain" in docs/troubleshooting.md. */
const RAISE_ADMIN_EPOCH = String.raw`epoch=$(cibadmin --query | sed -n '1s/.* admin_epoch="\([0-9]*\)".*/\1/p')
cibadmin --modify --xml-text "<cib admin_epoch='$((epoch + 1))'/>"`;

test('after false confirmations on both nodes, the chosen guest keeps running', async () => {
  const { lab } = guest;
  const keeper = await guest.protected();
  const loser = guest.other(keeper);
  const boots = await coldBoots(guest);
  // An earlier forced boot leaves such a value.
  await shell(guest, keeper, `cibadmin --modify --xml-text '<cib admin_epoch="220000000"/>'`);
  await shell(guest, keeper, 'pcs stonith disable fence-n1 fence-n2 --wait');
  for (const network of ['ring', 'sync'] as const) await lab.power.cut(loser, network);
  for (const node of lab.nodes) {
    const isAlone = async () => (await lab.status(node)).nodes.some(({ unclean }) => unclean);
    await waitFor(`${node} to lose its peer`, isAlone, WAIT);
    await shell(guest, node, `stonith_admin --confirm ${guest.other(node)}`);
  }
  for (const node of lab.nodes) {
    await guest.state(node, ['solo'], WAIT.timeout_ms);
    await stamp(guest, node, `${node}-wrote`);
  }
  const { engine_id } = await guest.engine(keeper);

  await lab.power.off(loser);
  await shell(guest, keeper, `pcs resource ban vm1-clone ${loser}`);
  await shell(guest, keeper, RAISE_ADMIN_EPOCH);
  for (const network of ['ring', 'sync'] as const) await lab.power.uncut(loser, network);
  await shell(guest, keeper, 'pcs stonith enable fence-n1 fence-n2');
  await lab.power.on(loser);
  await lab.settled(WAIT.timeout_ms);
  expect(await stamps(guest)).toEqual(['n1-wrote', 'n2-wrote']);
  await shell(guest, loser, `kemari invalidate vm1 --force; pcs resource clear vm1-clone ${loser}`);
  expect(await guest.protected()).toBe(keeper);
  expect(await guest.engine(keeper)).toMatchObject({ engine_id });
  expect(await stamps(guest)).toEqual([`${keeper}-wrote`, `${keeper}-wrote`]);
  expect(await coldBoots(guest)).toBe(boots);
});

test('after the nodes have booted in turn, both disks stay until the operator discards one', async () => {
  const { power } = guest.lab;
  const keeper = await guest.protected();
  const forced = guest.other(keeper);
  await power.crash(forced);
  await guest.state(keeper, ['solo']);
  await power.crash(keeper);
  await startAlone(guest, forced);
  await awaitReason(guest, forced, 'has not reported its state');
  await shell(guest, forced, 'kemari force-boot vm1');
  await guest.promotedOn(forced);
  await stamp(guest, forced, `${forced}-again`);
  await power.crash(forced);
  // This node cannot know of the forced boot.
  await startAlone(guest, keeper);
  await guest.promotedOn(keeper);
  await stamp(guest, keeper, `${keeper}-again`);
  const boots = await coldBoots(guest);

  await power.on(forced);
  await guest.state(keeper, ['parked'], WAIT.timeout_ms);
  await awaitReason(guest, keeper, 'split brain');
  expect(await stamps(guest)).toEqual(['n1-again', 'n2-again']);
  await discard(forced);
  expect(await guest.protected()).toBe(keeper);
  expect(await stamps(guest)).toEqual([`${keeper}-again`, `${keeper}-again`]);
  expect(await coldBoots(guest)).toBe(boots);
});
