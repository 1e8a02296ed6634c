// Failures during switchover, promotion and initial sync.
import { resourceStatus } from '../../lab/kemari/status.js';
import { waitFor } from '../../lab/wait-for.js';
import { ClusterActions } from '../../scenarios/cluster-actions.js';
import { command, signal, type FaultContext, type Side } from '../fault.js';
import { cut, WAIT, powerOnAll, startThrottledSync, uncut, removeThrottle, type Sequence } from './steps.js';

/** Moves the guest to the replica's host, without waiting for it. */
const move = (context: FaultContext) =>
  command(
    context,
    'primary',
    ...['crm_resource', '--move', '--promoted', '--resource', `${context.guest.resource}-clone`],
    ...['--node', context.secondary],
  );

const clearMove = (context: FaultContext, side: Side) =>
  command(context, side, 'crm_resource', '--clear', '--resource', `${context.guest.resource}-clone`);

/** Starts a switchover and stalls it before the target's supervisor resumes the guest. */
async function stallSwitchover(context: FaultContext): Promise<void> {
  await signal(context, 'secondary', 'supervisor', 'STOP');
  await move(context);
  await waitFor(
    'the primary to become the secondary',
    async () => (await context.guest.engine(context.primary)).role === 'secondary',
    WAIT,
  );
}

/** Runs `stop` and checks that the guest shut down gracefully on either node. */
async function shutDown({ guest }: FaultContext, stop: () => Promise<unknown>): Promise<void> {
  const countShutdowns = async () => {
    const log = await guest.supervisorLogs();
    const count = (text: string) => log.split(text).length - 1;
    return { graceful: count('"the guest has powered itself off"'), forced: count('forcing power off') };
  };
  const before = await countShutdowns();
  await stop();
  const { graceful, forced } = await countShutdowns();
  if (graceful !== before.graceful + 1 || forced !== before.forced)
    throw new Error('the guest did not shut down gracefully');
}

export const MOVES: readonly Sequence[] = [
  {
    name: 'the switchover target fails before it resumes the guest',
    then: 'stays',
    begin: async (context) => {
      await stallSwitchover(context);
      await context.guest.lab.power.crash(context.secondary);
    },
    end: (context) => clearMove(context, 'primary'),
  },
  {
    name: 'the switchover target fails right after it resumes the guest',
    then: 'stays',
    begin: async (context) => {
      const { guest, secondary } = context;
      await move(context);
      await waitFor(
        'the target to become the primary',
        async () => (await guest.engine(secondary)).role === 'primary',
        WAIT,
      );
      await guest.lab.power.crash(secondary);
    },
    end: (context) => clearMove(context, 'primary'),
  },
  {
    name: 'the resource is disabled right after a move',
    then: 'either',
    mayReboot: true,
    begin: async (context) => {
      const { guest, secondary } = context;
      await move(context);
      await guest.promotedOn(secondary);
      await shutDown(context, async () => {
        await command(context, 'primary', 'pcs', 'resource', 'disable', guest.resource);
        await guest.lab.settled(120_000);
      });
      await clearMove(context, 'primary');
    },
    end: (context) => command(context, 'primary', 'pcs', 'resource', 'enable', context.guest.resource),
  },
  {
    name: 'the cluster is shut down right after a move',
    then: 'either',
    mayReboot: true,
    begin: async (context) => {
      const { guest, secondary } = context;
      const { lab } = guest;
      await move(context);
      await guest.promotedOn(secondary);
      await clearMove(context, 'primary');
      await shutDown(context, async () => {
        await Promise.all(
          lab.nodes.map((node) => lab.node(node).run(['bash', '-c', 'kill -TERM $(pidof pacemakerd)'])),
        );
        for (const node of lab.nodes)
          await waitFor(
            `Pacemaker to exit on ${node}`,
            async () => (await lab.exec(node, ['pidof', 'pacemakerd', 'kemari-engine'])).stdout === '',
            { timeout_ms: 180_000 },
          );
      });
      for (const node of lab.nodes) await lab.power.off(node);
    },
    end: powerOnAll,
  },
  {
    name: 'the replication link fails during a switchover',
    then: 'either',
    begin: async (context) => {
      await move(context);
      await cut(context, 'secondary', 'sync');
    },
    end: async (context) => {
      await uncut(context, 'secondary', 'sync');
      await clearMove(context, 'secondary');
    },
  },
  {
    name: 'the replication link fails before the switchover target resumes the guest',
    then: 'moves',
    begin: async (context) => {
      await stallSwitchover(context);
      await cut(context, 'secondary', 'sync');
      await signal(context, 'secondary', 'supervisor', 'CONT');
    },
    end: async (context) => {
      await uncut(context, 'secondary', 'sync');
      await clearMove(context, 'secondary');
    },
  },
  {
    name: 'the replication link fails during a promotion',
    then: 'moves',
    begin: async (context) => {
      await signal(context, 'primary', 'QEMU', 'KILL');
      await waitFor(
        'detection of the QEMU crash',
        async () => {
          const { guest, primary } = context;
          return (await resourceStatus(guest.lab, primary, guest.resource)).engine?.role !== 'primary';
        },
        WAIT,
      );
      await cut(context, 'secondary', 'sync');
    },
    end: (context) => uncut(context, 'secondary', 'sync'),
  },
  {
    name: 'the primary host enters standby during the initial sync',
    then: 'moves',
    begin: async (context) => {
      const { guest, primary } = context;
      // The sync must outlast pcs and the scheduler, also on a slow machine.
      await startThrottledSync(context, '10mbit');
      const actions = await ClusterActions.since(guest.lab);
      await command(context, 'secondary', 'pcs', 'node', 'standby', primary);
      const isDue = async () => (await actions.list()).includes(`demote ${primary}`);
      await waitFor('the demote', isDue, { ...WAIT, interval_ms: 100 });
      const { state } = await guest.engine(primary);
      if (state !== 'syncing') throw new Error(`expected state syncing at the demote, found ${state}`);
    },
    end: async (context) => {
      await removeThrottle(context);
      await command(context, 'secondary', 'pcs', 'node', 'unstandby', context.primary);
    },
  },
  {
    name: 'the replication link fails twice during the initial sync',
    then: 'stays',
    begin: async (context) => {
      const { guest, primary } = context;
      await startThrottledSync(context);
      for (let times = 0; times < 2; times += 1) {
        await cut(context, 'secondary', 'sync');
        await guest.state(primary, ['solo']);
        await uncut(context, 'secondary', 'sync');
        await guest.state(primary, ['syncing']);
      }
    },
    end: removeThrottle,
  },
];
