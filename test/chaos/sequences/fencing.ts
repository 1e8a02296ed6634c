// Failures while the primary creates its fencing constraint, outdates the replica or waits for fencing.
import { setTimeout as sleep } from 'node:timers/promises';
import { publishSyncAddress } from '../../lab/kemari/sync-network.js';
import { waitFor } from '../../lab/wait-for.js';
import { command, ignoreErrors, onHost, otherSide, signal, type FaultContext, type Side } from '../fault.js';
import {
  runUnprotected,
  startCluster,
  cut,
  fenced,
  WAIT,
  powerOnAll,
  primaryIsDc,
  assertNoOutput,
  uncut,
  type Sequence,
} from './steps.js';

/** Waits until the primary has created its fencing constraint and published the outdate request. */
async function waitForOutdateRequest(context: FaultContext): Promise<void> {
  const { guest, primary } = context;
  const ask = ['attrd_updater', '--query', '--name', `kemari-ask-${guest.resource}`, '--node', primary];
  await waitFor(
    'the outdate request',
    async () => (await guest.lab.node(primary).run(ask)).includes('value='),
    WAIT,
  );
}

const waitForConstraint = ({ guest, primary }: FaultContext) =>
  waitFor('the fencing constraint', () => guest.claim(primary), WAIT);

/** Crashes a host while fencing is unavailable and checks that the guest releases no output. */
async function unfenced(context: FaultContext, dead: Side, survivor: Side): Promise<void> {
  const { lab } = context.guest;
  await cut(context, survivor, 'mgmt');
  await lab.power.crash(context[dead]);
  await waitFor(
    'an unclean node',
    async () => (await lab.status(context[survivor])).nodes.some(({ unclean }) => unclean),
    WAIT,
  );
  await assertNoOutput(context);
}

/** A removed node has lost its attributes, so its first start may fail. */
async function restoreSyncAddress(context: FaultContext, side: Side): Promise<void> {
  const { lab, resource } = context.guest;
  await lab.settled(2 * WAIT.timeout_ms);
  await publishSyncAddress(lab, context[side]);
  await command(context, side, 'pcs', 'resource', 'cleanup', resource);
}

/**
 * Crashes a host and confirms the fencing manually. With `isRemoved`, the node is first removed from the cluster, so
 * no node record can show the confirmation.
 */
const confirmed = (dead: Side, isRemoved = false): Pick<Sequence, 'begin' | 'end'> => {
  const survivor = otherSide(dead);
  return {
    begin: async (context) => {
      await unfenced(context, dead, survivor);
      if (isRemoved) {
        await command(context, survivor, 'crm_node', '--force', '--remove', context[dead]);
        await assertNoOutput(context);
      }
      await command(context, survivor, 'stonith_admin', '--confirm', context[dead]);
      await (dead === 'primary'
        ? context.guest.promotedOn(context.secondary)
        : context.guest.state(context.primary, ['solo']));
    },
    end: async (context) => {
      await uncut(context, survivor, 'mgmt');
      await powerOnAll(context);
      if (isRemoved) await restoreSyncAddress(context, dead);
    },
  };
};

/** OCF_DEGRADED_PROMOTED */
const DEGRADED_PROMOTED = 191;

/** Reloads `freeze_timeout` without restarting the guest. An empty value restores the default. */
async function setFreezeTimeout(context: FaultContext, value: string): Promise<void> {
  const { guest, primary } = context;
  const before = (await guest.engine(primary)).tuning.freeze_timeout_ms;
  await command(context, 'primary', 'pcs', 'resource', 'update', guest.resource, `freeze_timeout=${value}`);
  await waitFor(
    'the reload',
    async () => (await guest.engine(primary)).tuning.freeze_timeout_ms !== before,
    WAIT,
  );
}

/** Reboots one host during a partition while fencing is unavailable. */
const reboots = (side: Side): Pick<Sequence, 'begin' | 'end' | 'needsTwoNode'> => ({
  // A node without quorum stops its instance, which may be the last copy.
  needsTwoNode: true,
  begin: async (context) => {
    const { guest, primary } = context;
    await cut(context, 'primary', 'mgmt');
    await cut(context, 'secondary', 'mgmt', 'ring', 'sync');
    await guest.state(primary, ['frozen']);
    await guest.lab.power.crash(context[side]);
    await guest.lab.power.on(context[side]);
  },
  end: async (context) => {
    await uncut(context, 'secondary', 'ring', 'sync');
    await uncut(context, 'primary', 'mgmt');
    await uncut(context, 'secondary', 'mgmt');
  },
});

/**
 * Partitions the cluster so that the primary cannot fence and the secondary's CIB lacks the fencing constraint. The
 * secondary's restarted CIB manager has no resource status, so Pacemaker may promote there without fencing.
 */
async function partitionWithStaleCib(context: FaultContext): Promise<void> {
  await primaryIsDc(context);
  await onHost(context, 'secondary', 'kill -STOP $(pidof pacemaker-based)');
  await signal(context, 'secondary', 'supervisor', 'STOP');
  await cut(context, 'secondary', 'sync');
  await waitForConstraint(context);
  await cut(context, 'primary', 'mgmt');
  await cut(context, 'secondary', 'ring');
  await onHost(context, 'secondary', 'kill -KILL $(pidof pacemaker-based)');
  await signal(context, 'secondary', 'supervisor', 'CONT');
}

/**
 * Restarts the cluster stack on the secondary, including a daemon that pacemakerd has not respawned. A fencer that started
 * without a CIB manager knows no device, so it restarts too.
 */
async function restartClusterStack(context: FaultContext): Promise<void> {
  await startCluster(context, 'secondary');
  const check = ['sh', '-c', 'pidof pacemaker-based && pidof pacemaker-fenced'];
  const areThere = async () => (await context.guest.lab.exec(context.secondary, check)).exit_code === 0;
  if (await areThere()) return;
  // They are usually still starting.
  await sleep(3000);
  if (!(await areThere()))
    await ignoreErrors(onHost(context, 'secondary', 'kill -KILL $(pidof pacemakerd pacemaker-fenced)'));
}

async function healPartition(context: FaultContext): Promise<void> {
  await restartClusterStack(context);
  await uncut(context, 'secondary', 'ring', 'sync');
  await uncut(context, 'primary', 'mgmt');
}

export const FENCING: readonly Sequence[] = [
  {
    name: "the replication link fails while the primary's supervisor hangs",
    then: 'stays',
    begin: async (context) => {
      await signal(context, 'primary', 'supervisor', 'STOP');
      await cut(context, 'secondary', 'sync');
      // Only the supervisor can allow unprotected operation. No monitor replaces it within this time.
      await assertNoOutput(context);
    },
    end: async (context) => {
      await ignoreErrors(signal(context, 'primary', 'supervisor', 'CONT'));
      await uncut(context, 'secondary', 'sync');
    },
  },
  {
    name: 'the link recovers after the replica is outdated and before the primary runs unprotected',
    then: 'stays',
    begin: async (context) => {
      const { guest, secondary } = context;
      await signal(context, 'secondary', 'supervisor', 'STOP');
      await cut(context, 'secondary', 'sync');
      await waitForOutdateRequest(context);
      await signal(context, 'primary', 'supervisor', 'STOP');
      await signal(context, 'secondary', 'supervisor', 'CONT');
      await guest.state(secondary, ['empty']);
      await uncut(context, 'secondary', 'sync');
    },
    end: (context) => ignoreErrors(signal(context, 'primary', 'supervisor', 'CONT')),
  },
  {
    name: 'the primary host fails between its outdate request and the acknowledgement',
    then: 'moves',
    begin: async (context) => {
      await signal(context, 'secondary', 'supervisor', 'STOP');
      await cut(context, 'secondary', 'sync');
      await waitForOutdateRequest(context);
      await context.guest.lab.power.crash(context.primary);
      await signal(context, 'secondary', 'supervisor', 'CONT');
    },
    end: (context) => uncut(context, 'secondary', 'sync'),
  },
  {
    name: 'the primary host fails with a stale fencing constraint',
    then: 'moves',
    begin: async (context) => {
      const { guest, primary } = context;
      await runUnprotected(context);
      const claim = await waitForConstraint(context);
      await uncut(context, 'secondary', 'sync');
      await guest.protected();
      await waitFor('constraint removal', async () => (await guest.claim(primary)) === undefined, WAIT);
      await command(
        context,
        'primary',
        'cibadmin',
        '--create',
        '--scope',
        'constraints',
        '--xml-text',
        claim,
      );
      await guest.lab.power.crash(primary);
    },
  },
  {
    name: 'the primary host fails while the guest runs unprotected',
    then: 'stays',
    mayReboot: true,
    begin: async (context) => {
      await runUnprotected(context);
      await context.guest.lab.power.crash(context.primary);
    },
    end: (context) => uncut(context, 'secondary', 'sync'),
  },
  {
    name: "partition while the secondary's CIB lacks the fencing constraint",
    needsTwoNode: true,
    then: 'either',
    begin: partitionWithStaleCib,
    end: healPartition,
  },
  {
    name: "partition while the secondary's CIB lacks the fencing constraint, then manual fencing of the primary",
    needsTwoNode: true,
    then: 'moves',
    begin: async (context) => {
      await partitionWithStaleCib(context);
      // The fencer has also restarted and needs time to register its devices.
      await waitFor(
        'manual fencing',
        async () => {
          await restartClusterStack(context);
          await command(context, 'secondary', 'pcs', 'stonith', 'fence', context.primary);
          return true;
        },
        { ...WAIT, interval_ms: 1000 },
      );
      await waitFor(
        'the replica to be promoted',
        async () => {
          await restartClusterStack(context);
          return (await context.guest.primary()) === context.secondary;
        },
        { ...WAIT, interval_ms: 1000 },
      );
    },
    end: healPartition,
  },
  {
    // Without the delay, the first fencing request wins. It often comes from the newly elected DC.
    name: 'partition with priority-fencing-delay',
    needsTwoNode: true,
    then: 'stays',
    begin: async (context) => {
      await command(
        context,
        'primary',
        'pcs',
        'resource',
        'meta',
        `${context.guest.resource}-clone`,
        'priority=1',
      );
      await command(context, 'primary', 'pcs', 'property', 'set', 'priority-fencing-delay=4s');
      await cut(context, 'secondary', 'ring', 'sync');
    },
    end: async (context) => {
      await uncut(context, 'secondary', 'ring', 'sync');
      await command(context, 'primary', 'pcs', 'property', 'unset', 'priority-fencing-delay');
    },
  },
  {
    name: 'partition with slow fence devices',
    then: 'either',
    begin: async (context) => {
      for (const side of ['primary', 'secondary'] as const)
        await onHost(context, side, 'echo 6 >/run/fence_lab.delay_s');
      await cut(context, 'secondary', 'ring', 'sync');
      await fenced(context);
    },
    end: async (context) => {
      for (const side of ['primary', 'secondary'] as const)
        await ignoreErrors(onHost(context, side, 'rm -f /run/fence_lab.delay_s'));
      await uncut(context, 'secondary', 'ring', 'sync');
    },
  },
  {
    name: 'partition that lasts until the fenced host has rebooted',
    then: 'either',
    begin: async (context) => {
      await cut(context, 'secondary', 'ring', 'sync');
      const { lab } = context.guest;
      const lost = await fenced(context);
      const pacemaker = async () =>
        (await lab.power.isOn(lost)) &&
        (await lab.exec(lost, ['pidof', 'pacemaker-controld'])).exit_code === 0;
      await waitFor('Pacemaker to start on the fenced node', pacemaker, WAIT);
    },
    end: async (context) => {
      // The rebooted node has no quorum and must not start the resource.
      const { lab } = context.guest;
      const engines = await Promise.all(lab.nodes.map((node) => lab.exec(node, ['pidof', 'kemari-engine'])));
      await uncut(context, 'secondary', 'ring', 'sync');
      if (engines.filter(({ exit_code }) => exit_code === 0).length !== 1)
        throw new Error('expected an engine on exactly one host');
    },
  },
  {
    name: 'the primary host fails, fencing fails, and the operator confirms it',
    then: 'moves',
    ...confirmed('primary'),
  },
  {
    name: 'the secondary host fails, fencing fails, and the operator confirms it',
    then: 'stays',
    ...confirmed('secondary'),
  },
  {
    name: 'the secondary host fails, fencing fails, and freeze_timeout pauses the guest until the operator confirms',
    then: 'stays',
    begin: async (context) => {
      const { guest, primary } = context;
      await setFreezeTimeout(context, '2s');
      // A reload cancels the monitors. If the host fails before they restart, Pacemaker defers them until after
      // fencing.
      await guest.lab.settled(WAIT.timeout_ms);
      await unfenced(context, 'secondary', 'primary');
      await waitFor(
        'a paused guest and a degraded monitor result',
        async () => {
          const { failures } = await guest.lab.status(primary);
          const isShown = failures.some(({ exit_code }) => exit_code === DEGRADED_PROMOTED);
          return isShown && (await guest.engine(primary)).guest === 'paused';
        },
        WAIT,
      );
      await command(context, 'primary', 'stonith_admin', '--confirm', context.secondary);
      await guest.state(primary, ['solo']);
    },
    end: async (context) => {
      await uncut(context, 'primary', 'mgmt');
      await powerOnAll(context);
      await setFreezeTimeout(context, '');
    },
  },
  {
    name: 'the primary host fails, fencing fails, and the operator removes the node before confirming',
    then: 'moves',
    ...confirmed('primary', true),
  },
  {
    name: 'the secondary host fails, fencing fails, and the operator removes the node before confirming',
    then: 'stays',
    ...confirmed('secondary', true),
  },
  {
    name: 'the primary host reboots during a partition without working fencing',
    then: 'moves',
    ...reboots('primary'),
  },
  {
    name: 'the secondary host reboots during a partition without working fencing',
    then: 'stays',
    ...reboots('secondary'),
  },
];
