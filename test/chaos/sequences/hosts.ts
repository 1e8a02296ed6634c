// Host power loss and maintenance mode.
import { waitFor } from '../../lab/wait-for.js';
import { command, onHost, otherSide, signal, type FaultContext, type Side } from '../fault.js';
import {
  runUnprotected,
  startCluster,
  cut,
  WAIT,
  powerOnAll,
  assertNoOutput,
  uncut,
  type Sequence,
} from './steps.js';

async function enterMaintenance(context: FaultContext, side: Side): Promise<void> {
  await command(context, otherSide(side), 'pcs', 'node', 'maintenance', context[side]);
  await context.guest.lab.idle(context[otherSide(side)]);
}
const leaveMaintenance = (context: FaultContext, side: Side) =>
  command(context, otherSide(side), 'pcs', 'node', 'unmaintenance', context[side]);

/** Stops Pacemaker on a node in maintenance. Its resources keep running unmonitored. */
async function stopPacemakerInMaintenance(context: FaultContext, side: Side): Promise<void> {
  await enterMaintenance(context, side);
  await onHost(context, side, 'kill -TERM $(pidof pacemakerd)');
  await waitFor(
    'Pacemaker to exit',
    async () => (await context.guest.lab.exec(context[side], ['pidof', 'pacemakerd'])).exit_code !== 0,
    WAIT,
  );
}

async function resumeManagement(context: FaultContext, side: Side): Promise<void> {
  await startCluster(context, side);
  await leaveMaintenance(context, side);
}

export const PACEMAKER_RESTART: Sequence = {
  name: 'Pacemaker stops on the primary host in maintenance mode',
  then: 'stays',
  begin: (context) => stopPacemakerInMaintenance(context, 'primary'),
  end: (context) => resumeManagement(context, 'primary'),
};

export const HOSTS: readonly Sequence[] = [
  {
    name: 'the secondary host fails in maintenance mode',
    then: 'stays',
    begin: async (context) => {
      await enterMaintenance(context, 'secondary');
      await context.guest.lab.power.crash(context.secondary);
    },
    end: async (context) => {
      await powerOnAll(context);
      await leaveMaintenance(context, 'secondary');
    },
  },
  PACEMAKER_RESTART,
  {
    // Leaving the cluster is no fencing confirmation: the replica still exists.
    name: 'Pacemaker stops on the secondary host in maintenance mode, then the replication link fails',
    then: 'stays',
    begin: async (context) => {
      await stopPacemakerInMaintenance(context, 'secondary');
      await cut(context, 'secondary', 'sync');
      await context.guest.state(context.primary, ['frozen']);
      await assertNoOutput(context);
    },
    end: async (context) => {
      await uncut(context, 'secondary', 'sync');
      await resumeManagement(context, 'secondary');
    },
  },
  {
    name: 'both hosts lose power and restart together',
    then: 'stays',
    mayReboot: true,
    begin: async ({ guest: { lab } }) => {
      await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
    },
    end: powerOnAll,
  },
  {
    name: 'both hosts lose power, and the secondary restarts first',
    then: 'stays',
    mayReboot: true,
    begin: async ({ guest: { lab }, secondary }) => {
      await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
      await lab.power.on(secondary);
    },
    end: powerOnAll,
  },
  {
    name: 'both hosts lose power while the guest runs unprotected, and the outdated host restarts first',
    then: 'stays',
    mayReboot: true,
    begin: async (context) => {
      const { lab } = context.guest;
      await runUnprotected(context);
      await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
      await lab.power.on(context.secondary);
    },
    end: async (context) => {
      await uncut(context, 'secondary', 'sync');
      await powerOnAll(context);
    },
  },
  {
    name: 'both hosts lose power while the guest runs unprotected, and only the primary restarts',
    then: 'stays',
    mayReboot: true,
    begin: async (context) => {
      const { guest, primary } = context;
      await runUnprotected(context);
      await Promise.all(guest.lab.nodes.map((node) => guest.lab.power.crash(node)));
      await guest.lab.power.on(primary);
      // Cancel wait_for_all, as `pcs quorum unblock` does.
      const unblocked = async () =>
        (await guest.lab.exec(primary, ['corosync-cmapctl', '-s', 'quorum.cancel_wait_for_all', 'u8', '1']))
          .exit_code === 0;
      await waitFor('Corosync to start', unblocked, WAIT);
      await guest.promotedOn(primary);
    },
    end: async (context) => {
      await uncut(context, 'secondary', 'sync');
      await powerOnAll(context);
    },
  },
  {
    // The secondary refuses to start, which must not affect the guest.
    name: "the secondary's engine crashes while fencing is disabled",
    then: 'stays',
    begin: async (context) => {
      await command(context, 'primary', 'pcs', 'property', 'set', 'stonith-enabled=false');
      await signal(context, 'secondary', 'engine', 'KILL');
      await context.guest.state(context.primary, ['solo']);
    },
    end: async (context) => {
      await command(context, 'primary', 'pcs', 'property', 'set', 'stonith-enabled=true');
      await command(context, 'primary', 'pcs', 'resource', 'cleanup', context.guest.resource);
    },
  },
];
