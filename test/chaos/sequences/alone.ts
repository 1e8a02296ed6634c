// Failures while the primary creates its fencing constraint, outdates the replica or waits for fencing.
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../../lab/wait-for.js';
import { command, ifOn, onHost, otherSide, signal, type Scene, type Side } from '../fault.js';
import {
  alone,
  clusterStarted,
  cut,
  fenced,
  PATIENCE,
  powered,
  primaryIsDc,
  silent,
  uncut,
  type Sequence,
} from './steps.js';

/** Waits until the primary has created its fencing constraint and published the outdate request. */
async function asked(scene: Scene): Promise<void> {
  const { guest, primary } = scene;
  const ask = ['attrd_updater', '--query', '--name', `kemari-ask-${guest.resource}`, '--node', primary];
  await waitFor(
    'the outdate request',
    async () => (await guest.lab.node(primary).run(ask)).includes('value='),
    PATIENCE,
  );
}

const claimed = ({ guest, primary }: Scene) =>
  waitFor('the fencing constraint', () => guest.claim(primary), PATIENCE);

/** Crashes a host while fencing is unavailable and checks that the guest releases no output. */
async function unfenced(scene: Scene, dead: Side, survivor: Side): Promise<void> {
  const { lab } = scene.guest;
  await cut(scene, survivor, 'mgmt');
  await lab.power.crash(scene[dead]);
  await waitFor(
    'an unclean node',
    async () => (await lab.status(scene[survivor])).nodes.some(({ unclean }) => unclean),
    PATIENCE,
  );
  await silent(scene);
}

/**
 * Crashes a host and confirms the fencing manually. With `isRemoved`, the node is first removed from the cluster, so
 * no node record can show the confirmation.
 */
const confirmed = (dead: Side, isRemoved = false): Pick<Sequence, 'begin' | 'end'> => {
  const survivor = otherSide(dead);
  return {
    begin: async (scene) => {
      await unfenced(scene, dead, survivor);
      if (isRemoved) {
        await command(scene, survivor, 'crm_node', '--force', '--remove', scene[dead]);
        await silent(scene);
      }
      await command(scene, survivor, 'stonith_admin', '--confirm', scene[dead]);
      await (dead === 'primary'
        ? scene.guest.promotedOn(scene.secondary)
        : scene.guest.state(scene.primary, ['solo']));
    },
    end: async (scene) => {
      await uncut(scene, survivor, 'mgmt');
      await powered(scene);
    },
  };
};

/** OCF_DEGRADED_PROMOTED */
const DEGRADED_PROMOTED = 191;

/** Reloads `freeze_timeout` without restarting the guest. An empty value restores the default. */
async function setFreezeTimeout(scene: Scene, value: string): Promise<void> {
  const { guest, primary } = scene;
  const before = (await guest.engine(primary)).tuning.freeze_timeout_ms;
  await command(scene, 'primary', 'pcs', 'resource', 'update', guest.resource, `freeze_timeout=${value}`);
  await waitFor(
    'the reload',
    async () => (await guest.engine(primary)).tuning.freeze_timeout_ms !== before,
    PATIENCE,
  );
}

/** Reboots one host during a partition while fencing is unavailable. */
const reboots = (side: Side): Pick<Sequence, 'begin' | 'end'> => ({
  begin: async (scene) => {
    const { guest, primary } = scene;
    await cut(scene, 'primary', 'mgmt');
    await cut(scene, 'secondary', 'mgmt', 'ring', 'sync');
    await guest.state(primary, ['frozen']);
    await guest.lab.power.crash(scene[side]);
    await guest.lab.power.on(scene[side]);
  },
  end: async (scene) => {
    await uncut(scene, 'secondary', 'ring', 'sync');
    await uncut(scene, 'primary', 'mgmt');
    await uncut(scene, 'secondary', 'mgmt');
  },
});

/**
 * Partitions the cluster so that the primary cannot fence and the secondary's CIB lacks the fencing constraint. The
 * secondary's restarted CIB manager has no resource status, so Pacemaker may promote there without fencing.
 */
async function unheardClaim(scene: Scene): Promise<void> {
  await primaryIsDc(scene);
  await onHost(scene, 'secondary', 'kill -STOP $(pidof pacemaker-based)');
  await signal(scene, 'secondary', 'supervisor', 'STOP');
  await cut(scene, 'secondary', 'sync');
  await claimed(scene);
  await cut(scene, 'primary', 'mgmt');
  await cut(scene, 'secondary', 'ring');
  await onHost(scene, 'secondary', 'kill -KILL $(pidof pacemaker-based)');
  await signal(scene, 'secondary', 'supervisor', 'CONT');
}

/** Restarts the cluster stack on the secondary, including a fencer that failed to respawn. */
async function revived(scene: Scene): Promise<void> {
  await clusterStarted(scene, 'secondary');
  const isThere = async (daemon: string) =>
    (await scene.guest.lab.exec(scene.secondary, ['pidof', daemon])).exit_code === 0;
  if (await isThere('pacemaker-fenced')) return;
  // The fencer is usually still starting.
  await sleep(3000);
  if (!(await isThere('pacemaker-fenced')))
    await ifOn(onHost(scene, 'secondary', 'kill -KILL $(pidof pacemakerd)'));
}

async function reunited(scene: Scene): Promise<void> {
  await revived(scene);
  await uncut(scene, 'secondary', 'ring', 'sync');
  await uncut(scene, 'primary', 'mgmt');
}

export const ALONE: readonly Sequence[] = [
  {
    name: 'the sync cable is pulled while the supervisor of the primary hangs',
    then: 'stays',
    begin: async (scene) => {
      await signal(scene, 'primary', 'supervisor', 'STOP');
      await cut(scene, 'secondary', 'sync');
      // Only the supervisor can allow unprotected operation. No monitor replaces it within this time.
      await silent(scene);
    },
    end: async (scene) => {
      await ifOn(signal(scene, 'primary', 'supervisor', 'CONT'));
      await uncut(scene, 'secondary', 'sync');
    },
  },
  {
    name: 'the replica says that it is outdated, and the link is back before the guest goes on',
    then: 'stays',
    begin: async (scene) => {
      const { guest, secondary } = scene;
      await signal(scene, 'secondary', 'supervisor', 'STOP');
      await cut(scene, 'secondary', 'sync');
      await asked(scene);
      await signal(scene, 'primary', 'supervisor', 'STOP');
      await signal(scene, 'secondary', 'supervisor', 'CONT');
      await guest.state(secondary, ['empty']);
      await uncut(scene, 'secondary', 'sync');
    },
    end: (scene) => ifOn(signal(scene, 'primary', 'supervisor', 'CONT')),
  },
  {
    name: 'the host of the guest dies between its claim and the answer of the replica',
    then: 'moves',
    begin: async (scene) => {
      await signal(scene, 'secondary', 'supervisor', 'STOP');
      await cut(scene, 'secondary', 'sync');
      await asked(scene);
      await scene.guest.lab.power.crash(scene.primary);
      await signal(scene, 'secondary', 'supervisor', 'CONT');
    },
    end: (scene) => uncut(scene, 'secondary', 'sync'),
  },
  {
    name: 'the host of the guest dies while its claim is left over from an earlier fault',
    then: 'moves',
    begin: async (scene) => {
      const { guest, primary } = scene;
      await alone(scene);
      const claim = await claimed(scene);
      await uncut(scene, 'secondary', 'sync');
      await guest.protected();
      await waitFor('constraint removal', async () => (await guest.claim(primary)) === undefined, PATIENCE);
      await command(scene, 'primary', 'cibadmin', '--create', '--scope', 'constraints', '--xml-text', claim);
      await guest.lab.power.crash(primary);
    },
  },
  {
    name: 'the host of a guest that went on alone dies',
    then: 'stays',
    mayReboot: true,
    begin: async (scene) => {
      await alone(scene);
      await scene.guest.lab.power.crash(scene.primary);
    },
    end: (scene) => uncut(scene, 'secondary', 'sync'),
  },
  {
    name: 'the hosts lose each other while the guest claims the next generation, and the other one forgets who has it',
    then: 'either',
    begin: unheardClaim,
    end: reunited,
  },
  {
    name: 'the same, and a person has the host of the guest fenced by the one that has not heard of the claim',
    then: 'moves',
    begin: async (scene) => {
      await unheardClaim(scene);
      // The fencer has also restarted and needs time to register its devices.
      await waitFor(
        'manual fencing',
        async () => {
          await revived(scene);
          await command(scene, 'secondary', 'pcs', 'stonith', 'fence', scene.primary);
          return true;
        },
        { ...PATIENCE, interval_ms: 1000 },
      );
      await waitFor(
        'the replica to be promoted',
        async () => {
          await revived(scene);
          return (await scene.guest.primary()) === scene.secondary;
        },
        { ...PATIENCE, interval_ms: 1000 },
      );
    },
    end: reunited,
  },
  {
    // Without the delay, the first fencing request wins. It often comes from the newly elected DC.
    name: 'the hosts lose each other, and the one with the guest is the last to be fenced',
    then: 'stays',
    begin: async (scene) => {
      await command(scene, 'primary', 'pcs', 'property', 'set', 'priority-fencing-delay=4s');
      await cut(scene, 'secondary', 'ring', 'sync');
    },
    end: async (scene) => {
      await uncut(scene, 'secondary', 'ring', 'sync');
      await command(scene, 'primary', 'pcs', 'property', 'unset', 'priority-fencing-delay');
    },
  },
  {
    name: 'the hosts lose each other, and both fencing devices take their time',
    then: 'either',
    begin: async (scene) => {
      for (const side of ['primary', 'secondary'] as const)
        await onHost(scene, side, 'echo 6 >/run/fence_lab.delay_s');
      await cut(scene, 'secondary', 'ring', 'sync');
      await fenced(scene);
    },
    end: async (scene) => {
      for (const side of ['primary', 'secondary'] as const)
        await ifOn(onHost(scene, side, 'rm -f /run/fence_lab.delay_s'));
      await uncut(scene, 'secondary', 'ring', 'sync');
    },
  },
  {
    name: 'the hosts lose each other, and the one that was fenced is back before the cables are',
    then: 'either',
    begin: async (scene) => {
      await cut(scene, 'secondary', 'ring', 'sync');
      const { lab } = scene.guest;
      const lost = await fenced(scene);
      const pacemaker = async () =>
        (await lab.power.isOn(lost)) &&
        (await lab.exec(lost, ['pidof', 'pacemaker-controld'])).exit_code === 0;
      await waitFor('Pacemaker to start on the fenced node', pacemaker, PATIENCE);
    },
    end: async (scene) => {
      // The rebooted node has no quorum and must not start the resource.
      const { lab } = scene.guest;
      const engines = await Promise.all(lab.nodes.map((node) => lab.exec(node, ['pidof', 'kemari-engine'])));
      await uncut(scene, 'secondary', 'ring', 'sync');
      if (engines.filter(({ exit_code }) => exit_code === 0).length !== 1)
        throw new Error('expected an engine on exactly one host');
    },
  },
  {
    name: 'the host of the guest dies, fencing fails, and a person confirms that it is off',
    then: 'moves',
    ...confirmed('primary'),
  },
  {
    name: 'the host of the replica dies, fencing fails, and a person confirms that it is off',
    then: 'stays',
    ...confirmed('secondary'),
  },
  {
    name: 'the host of the replica dies, fencing fails, and the guest stands still until a person confirms that it is off',
    then: 'stays',
    begin: async (scene) => {
      const { guest, primary } = scene;
      await setFreezeTimeout(scene, '2s');
      // A reload cancels the monitors. If the host fails before they restart, Pacemaker defers them until after
      // fencing.
      await guest.lab.settled(PATIENCE.timeout_ms);
      await unfenced(scene, 'secondary', 'primary');
      await waitFor(
        'a paused guest and a degraded monitor result',
        async () => {
          const { failures } = await guest.lab.status(primary);
          const isShown = failures.some(({ exit_code }) => exit_code === DEGRADED_PROMOTED);
          return isShown && (await guest.engine(primary)).guest === 'paused';
        },
        PATIENCE,
      );
      await command(scene, 'primary', 'stonith_admin', '--confirm', scene.secondary);
      await guest.state(primary, ['solo']);
    },
    end: async (scene) => {
      await uncut(scene, 'primary', 'mgmt');
      await powered(scene);
      await setFreezeTimeout(scene, '');
    },
  },
  {
    name: 'the host of the guest dies, fencing fails, and it is taken out of the cluster and then confirmed to be off',
    then: 'moves',
    ...confirmed('primary', true),
  },
  {
    name: 'the host of the replica dies, fencing fails, and it is taken out of the cluster and then confirmed to be off',
    then: 'stays',
    ...confirmed('secondary', true),
  },
  {
    name: 'the host of a frozen guest reboots, and nobody can be fenced',
    then: 'moves',
    ...reboots('primary'),
  },
  {
    name: 'the host of the replica reboots while the guest is frozen, and nobody can be fenced',
    then: 'stays',
    ...reboots('secondary'),
  },
];
