// Moves a guest that an earlier release booted to the current build.
import { describe, expect, test } from 'vitest';
import { lostFields } from '../../fixtures/released.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { SLOW, expectRefusal, kemari, outputOf, pcsResource } from '../operations/disk-commands.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';
import { cutPower, rollingUpgrade, underLoad, upgradeNode } from './procedure.js';
import { PREVIOUS, engineRelease, install, startPrevious } from './releases.js';

const LIB = '/usr/lib/kemari';

describe.for(['0.1.0', '0.2.0', '0.3.0'])('from release %s', (release) => {
  test('a rolling upgrade, with a power cut while the releases are mixed', async (context) => {
    const guest = await startPrevious(context, release);
    await underLoad(guest, async (settle) => {
      const primary = await guest.primary();
      const secondary = guest.other(primary);
      await upgradeNode(guest, secondary, (node) => install(guest, node));
      await settle();
      expect(await engineRelease(guest, primary)).toBe(release);
      expect(await engineRelease(guest, secondary)).toBe('current');
      await cutPower(guest);
      // Release 0.1.0 cannot hold a replica of this guest under a later release.
      if (release !== '0.1.0') await settle();
      if (release === '0.2.0') {
        const lacks = `${primary} runs a Kemari release that cannot change drives`;
        expectRefusal(await kemari(guest, secondary, 'resize', 'vda', '3G'), lacks);
        expectRefusal(
          await kemari(guest, secondary, 'backup', '/srv/b/first', '--incremental'),
          'complete the upgrade',
        );
        await guest.lab.node(secondary).run(['pcs', 'resource', 'update', RESOURCE, 'sync_mode=compare']);
        await waitFor(
          'a fallback from compare mode',
          async () => (await guest.engine(secondary)).compare?.fallback === 'peer-release',
          SLOW,
        );
        expect(await settle()).toBe(secondary);
      }
      await upgradeNode(guest, primary, (node) => install(guest, node));
      expect(await settle()).toBe(secondary);
      expect(await engineRelease(guest, primary)).toBe('current');
    });
  });

  test('an installation in place: the new agent manages the old processes until a rolling restart', async (context) => {
    const guest = await startPrevious(context, release);
    const { lab } = guest;
    await underLoad(guest, async (settle) => {
      for (const node of lab.nodes) await install(guest, node);
      if (release === '0.1.0') {
        const library = 'libkemari_preload.so';
        const built = `/run/project/${PREVIOUS}/${release}/dist/${library}`;
        for (const node of lab.nodes) await lab.node(node).run(['cmp', `${LIB}/${library}`, built]);
      }

      // The new agent drives the old supervisors. The old engine starts a QEMU for the role reversal.
      const target = guest.other(await settle());
      await lab.node(target).run(moveCommand(RESOURCE, target), { timeout_ms: 120_000 });
      expect(await settle()).toBe(target);

      // Each old engine restarts its supervisor from the new executable.
      for (const node of lab.nodes) {
        const host = lab.node(node);
        const pidOfSupervisor = async () => {
          const record = await host.run(['cat', `/run/kemari/${RESOURCE}/processes.json`]);
          return (JSON.parse(record) as { supervisor: { pid: number } }).supervisor.pid;
        };
        const old = await pidOfSupervisor();
        await host.run(['kill', '-KILL', String(old)]);
        await waitFor('a new supervisor', async () => (await pidOfSupervisor()) !== old, {
          timeout_ms: 60_000,
        });
        await settle();
        expect(await engineRelease(guest, node)).toBe(release);
      }

      await rollingUpgrade(guest, settle, () => Promise.resolve());
      for (const node of lab.nodes) expect(await engineRelease(guest, node)).toBe('current');
      expect(await lab.node(target).run(['crm_mon', '--output-as=xml'])).not.toContain('fail-count=');
    });
  });
});

/** The JSON output of the commands that work beside a protected guest. Also writes a backup to `directory`. */
async function jsonOutputs(guest: ProtectedGuest, directory: string) {
  const primary = await guest.protected();
  const run = async (...words: string[]): Promise<unknown> =>
    JSON.parse((await guest.lab.exec(primary, ['kemari', ...words, '--json'], SLOW)).stdout);
  const findings = (await run('doctor')) as object[];
  return {
    status: await run('status', '--all'),
    // The number and the order of the findings differ between releases.
    doctor: Object.assign({}, ...findings) as object,
    config: await run('check-config', `/etc/kemari/${RESOURCE}.xml`),
    keygen: await run('keygen', `${directory}.key`),
    backup: await run('backup', RESOURCE, directory),
  };
}

test.for(['0.2.0', '0.3.0', '0.5.0', '0.6.0', '0.7.0'])(
  'the backups of release %s are restored, and the commands keep their JSON fields',
  async (release, context) => {
    const guest = await startPrevious(context, release);
    const { lab } = guest;
    const primary = await guest.primary();
    const verifier = await WriteVerifier.open(lab);
    await verifier.waitForEntries(20);
    let backed_up = verifier.entries;
    const before = await jsonOutputs(guest, '/srv/old');
    let newest = { directory: '/srv/old', manifest: before.backup };
    await verifier.waitForEntries(20);
    // Release 0.2.0 has no incremental backups.
    for (const directory of release === '0.2.0' ? [] : ['/srv/second', '/srv/third']) {
      backed_up = verifier.entries;
      const manifest = outputOf(await kemari(guest, primary, 'backup', directory, '--incremental', '--json'));
      expect(manifest).toMatchObject({ version: 2, base: newest.directory.replace('/srv', '..') });
      newest = { directory, manifest };
      await verifier.waitForEntries(20);
    }
    await verifier.close();
    await pcsResource(guest, 'disable');
    for (const node of lab.nodes) await install(guest, node);

    expect(outputOf(await kemari(guest, primary, 'restore', newest.directory, '--json'))).toMatchObject({
      resource: RESOURCE,
      node: primary,
      time: (newest.manifest as { time: string }).time,
      disks: ['vda'],
    });
    await pcsResource(guest, 'enable');
    expect(await guest.protected()).toBe(primary);
    const restored = await waitFor('the guest to boot', () => WriteVerifier.open(lab), SLOW);
    expect(restored.entries).toBeGreaterThanOrEqual(backed_up);
    expect(restored.entries).toBeLessThan(verifier.entries);
    await restored.close();
    const lost = lostFields(before, await jsonOutputs(guest, '/srv/new'));
    // A status has this field only while the guest is slow. contract/control.test.ts checks it with a released sample.
    expect(lost.filter((path) => !path.endsWith('.engine.slowdown'))).toEqual([]);
  },
);
