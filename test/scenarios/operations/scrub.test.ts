// A write to the memory file of either node is found, repaired and reported, with the default settings.
import { beforeAll, expect, test } from 'vitest';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { expectRefusal, kemari, outputOf } from './disk-commands.js';
import { installRemoteShell, RSH_OPTION, withRemoteShell } from './remote-shell.js';

const POLL = { timeout: 120_000, interval: 1000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ corrupts_ram: true });
  await installRemoteShell(guest);
  await guest.create();
});
useProtectedGuest(() => guest);

/** The VGA window hides this page, so the guest neither reads nor writes it. */
async function corrupt(node: string): Promise<void> {
  const file = `$(find /proc/$(pidof kemari-engine)/fd -lname '/memfd:kemari-ram*' -print -quit)`;
  await guest.lab
    .node(node)
    .run(['sh', '-ec', `dd if=/dev/urandom of=${file} bs=4096 seek=161 count=1 conv=notrunc`]);
}

const status = (node: string) => guest.lab.exec(node, ['kemari', 'status', '--check']);

/** Expects the hazard on `node`, and follows its last step. */
async function expectAndClearHazard(node: string, pages: string): Promise<void> {
  await expect.poll(async () => (await status(node)).stdout, POLL).toContain(`${pages} of RAM differed`);
  const { exit_code, stdout } = await status(node);
  expect(exit_code).toBe(1);
  expect(await guest.lab.node(node).run(['kemari', 'metrics'])).toContain('cause="ram-mismatch"');
  const [, reporter = '', command = ''] = /then run on (\S+): (.*)/.exec(stdout) ?? [];
  expect(await guest.lab.node(reporter).run(command.split(' '))).toContain(pages);
  await expect.poll(async () => (await status(node)).exit_code, POLL).toBe(0);
}

test('the scrub repairs a page of either node by itself, and the guest stays protected', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const traffic = await startTraffic(guest);
  const { generation, peer } = await guest.engine(primary);
  for (const [earlier, node] of [secondary, primary].entries()) {
    // A commanded pass that has left the page behind spares the wait for the end of a slow pass.
    const pass = kemari(guest, primary, 'verify', '--memory', '--json', '--rate', '16');
    const isPast = async () => {
      const { scrub } = await guest.engine(primary);
      return scrub?.commanded === true && scrub.compared_pages > 1024;
    };
    await expect.poll(isPast, { ...POLL, interval: 100 }).toBe(true);
    await corrupt(node);
    await pass;
    await expectAndClearHazard(secondary, '1 page');
    expect((await guest.engine(primary)).ram_mismatches).toBe(earlier + 1);
  }
  expect(outputOf(await kemari(guest, primary, 'verify', '--memory', '--json'))).toMatchObject({
    equal: true,
  });
  expect(await guest.engine(primary)).toMatchObject({ generation, peer: { connections: peer?.connections } });
  expect((await kemari(guest, primary, 'status')).stdout).toContain('the last pass ended at');
  await traffic.answered(50);
});

test('a drill refuses a wrong replica', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  await guest.lab.idle(primary);
  await corruptBehindScrub(primary, secondary);
  const drill = () => kemari(guest, secondary, 'drill', '--yes', ...RSH_OPTION);
  expectRefusal(await withRemoteShell(guest, primary, drill), 'differed in 1 page');
  expect(await guest.primary()).toBe(primary);
  await expectAndClearHazard(primary, '1 page');
});

test('verify exits with 2, and the report outlives the power failure of its node', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const traffic = await startTraffic(guest);
  expectRefusal(await kemari(guest, secondary, 'verify', '--memory'), `runs on ${primary}`);
  await corruptBehindScrub(primary, secondary);
  expect((await kemari(guest, primary, 'verify', '--memory')).exit_code).toBe(2);
  await expect.poll(async () => (await status(secondary)).stdout, POLL).toContain('of RAM differed');
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary);
  await guest.protected();
  await expectAndClearHazard(secondary, '1 page');
  await traffic.answered(50);
});

/** The background pass returns to the page only after minutes. */
async function corruptBehindScrub(primary: string, node: string): Promise<void> {
  await expect
    .poll(async () => (await guest.engine(primary)).scrub?.compared_pages, POLL)
    .toBeGreaterThan(256);
  await corrupt(node);
}
