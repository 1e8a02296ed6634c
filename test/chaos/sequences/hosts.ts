// Host power loss and maintenance mode.
import { waitFor } from '../../lab/wait-for.js';
import { command, onHost, otherSide, signal, type Scene, type Side } from '../fault.js';
import { alone, clusterStarted, cut, PATIENCE, powered, silent, uncut, type Sequence } from './steps.js';

async function maintained(scene: Scene, side: Side): Promise<void> {
  await command(scene, otherSide(side), 'pcs', 'node', 'maintenance', scene[side]);
  await scene.guest.lab.idle(scene[otherSide(side)]);
}
const unmaintained = (scene: Scene, side: Side) =>
  command(scene, otherSide(side), 'pcs', 'node', 'unmaintenance', scene[side]);

/** Stops Pacemaker on a node in maintenance. Its resources keep running unmonitored. */
async function unwatched(scene: Scene, side: Side): Promise<void> {
  await maintained(scene, side);
  await onHost(scene, side, 'kill -TERM $(pidof pacemakerd)');
  await waitFor(
    'Pacemaker to exit',
    async () => (await scene.guest.lab.exec(scene[side], ['pidof', 'pacemakerd'])).exit_code !== 0,
    PATIENCE,
  );
}

async function watched(scene: Scene, side: Side): Promise<void> {
  await clusterStarted(scene, side);
  await unmaintained(scene, side);
}

export const HOSTS: readonly Sequence[] = [
  {
    name: "the replica's host is lost while it is in maintenance",
    then: 'stays',
    begin: async (scene) => {
      await maintained(scene, 'secondary');
      await scene.guest.lab.power.crash(scene.secondary);
    },
    end: async (scene) => {
      await powered(scene);
      await unmaintained(scene, 'secondary');
    },
  },
  {
    name: "Pacemaker ends on the guest's host while that is in maintenance",
    then: 'stays',
    begin: (scene) => unwatched(scene, 'primary'),
    end: (scene) => watched(scene, 'primary'),
  },
  {
    // Leaving the cluster is no fencing confirmation: the replica still exists.
    name: "Pacemaker ends on the replica's host while that is in maintenance, and the sync cable is pulled",
    then: 'stays',
    begin: async (scene) => {
      await unwatched(scene, 'secondary');
      await cut(scene, 'secondary', 'sync');
      await scene.guest.state(scene.primary, ['frozen']);
      await silent(scene);
    },
    end: async (scene) => {
      await uncut(scene, 'secondary', 'sync');
      await watched(scene, 'secondary');
    },
  },
  {
    name: 'both hosts lose their power, and come back together',
    then: 'stays',
    mayReboot: true,
    begin: async ({ guest: { lab } }) => {
      await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
    },
    end: powered,
  },
  {
    name: 'both hosts lose their power, and that of the replica comes back first',
    then: 'stays',
    mayReboot: true,
    begin: async ({ guest: { lab }, secondary }) => {
      await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
      await lab.power.on(secondary);
    },
    end: powered,
  },
  {
    name: 'both hosts lose their power after the guest went on alone, and the one that was left behind comes back first',
    then: 'stays',
    mayReboot: true,
    begin: async (scene) => {
      const { lab } = scene.guest;
      await alone(scene);
      await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
      await lab.power.on(scene.secondary);
    },
    end: async (scene) => {
      await uncut(scene, 'secondary', 'sync');
      await powered(scene);
    },
  },
  {
    name: 'both hosts lose their power after the guest went on alone, and only its own comes back',
    then: 'stays',
    mayReboot: true,
    begin: async (scene) => {
      const { guest, primary } = scene;
      await alone(scene);
      await Promise.all(guest.lab.nodes.map((node) => guest.lab.power.crash(node)));
      await guest.lab.power.on(primary);
      // Cancel wait_for_all, as `pcs quorum unblock` does.
      const unblocked = async () =>
        (await guest.lab.exec(primary, ['corosync-cmapctl', '-s', 'quorum.cancel_wait_for_all', 'u8', '1']))
          .exit_code === 0;
      await waitFor('Corosync to start', unblocked, PATIENCE);
      await guest.promotedOn(primary);
    },
    end: async (scene) => {
      await uncut(scene, 'secondary', 'sync');
      await powered(scene);
    },
  },
  {
    // The secondary refuses to start, which must not affect the guest.
    name: 'fencing is turned off, and the replica has to be started anew',
    then: 'stays',
    begin: async (scene) => {
      await command(scene, 'primary', 'pcs', 'property', 'set', 'stonith-enabled=false');
      await signal(scene, 'secondary', 'engine', 'KILL');
      await scene.guest.state(scene.primary, ['solo']);
    },
    end: async (scene) => {
      await command(scene, 'primary', 'pcs', 'property', 'set', 'stonith-enabled=true');
      await command(scene, 'primary', 'pcs', 'resource', 'cleanup', scene.guest.resource);
    },
  },
];
