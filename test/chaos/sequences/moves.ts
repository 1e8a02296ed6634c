// Failures during switchover, promotion and initial sync.
import { resourceStatus } from '../../lab/kemari/status.js';
import { waitFor } from '../../lab/wait-for.js';
import { ClusterActions } from '../../scenarios/cluster-actions.js';
import { command, signal, type Scene, type Side } from '../fault.js';
import { cut, PATIENCE, powered, slowlySynced, uncut, unslowed, type Sequence } from './steps.js';

/** Moves the guest to the replica's host, without waiting for it. */
const move = (scene: Scene) =>
  command(
    scene,
    'primary',
    ...['crm_resource', '--move', '--promoted', '--resource', `${scene.guest.resource}-clone`],
    ...['--node', scene.secondary],
  );

const forgetMove = (scene: Scene, side: Side) =>
  command(scene, side, 'crm_resource', '--clear', '--resource', `${scene.guest.resource}-clone`);

/** Starts a switchover and stalls it before the target's supervisor resumes the guest. */
async function handedOver(scene: Scene): Promise<void> {
  await signal(scene, 'secondary', 'supervisor', 'STOP');
  await move(scene);
  await waitFor(
    'the primary to become the secondary',
    async () => (await scene.guest.engine(scene.primary)).role === 'secondary',
    PATIENCE,
  );
}

/** Runs `stop` and checks that the guest shut down gracefully on either node. */
async function shutDown({ guest }: Scene, stop: () => Promise<unknown>): Promise<void> {
  const look = async () => {
    const log = await guest.supervisorLogs();
    const count = (text: string) => log.split(text).length - 1;
    return { inOrder: count('"the guest has powered itself off"'), cutOff: count('like by a power cut') };
  };
  const before = await look();
  await stop();
  const { inOrder, cutOff } = await look();
  if (inOrder !== before.inOrder + 1 || cutOff !== before.cutOff)
    throw new Error('the guest did not shut down gracefully');
}

export const MOVES: readonly Sequence[] = [
  {
    name: 'the other host dies before a guest that is moved there runs on',
    then: 'stays',
    begin: async (scene) => {
      await handedOver(scene);
      await scene.guest.lab.power.crash(scene.secondary);
    },
    end: (scene) => forgetMove(scene, 'primary'),
  },
  {
    name: 'the other host dies as soon as a guest that is moved there runs on',
    then: 'stays',
    begin: async (scene) => {
      const { guest, secondary } = scene;
      await move(scene);
      await waitFor(
        'the target to become the primary',
        async () => (await guest.engine(secondary)).role === 'primary',
        PATIENCE,
      );
      await guest.lab.power.crash(secondary);
    },
    end: (scene) => forgetMove(scene, 'primary'),
  },
  {
    name: 'the resource is disabled right after a move',
    then: 'either',
    mayReboot: true,
    begin: async (scene) => {
      const { guest, secondary } = scene;
      await move(scene);
      await guest.promotedOn(secondary);
      await shutDown(scene, async () => {
        await command(scene, 'primary', 'pcs', 'resource', 'disable', guest.resource);
        await guest.lab.settled(120_000);
      });
      await forgetMove(scene, 'primary');
    },
    end: (scene) => command(scene, 'primary', 'pcs', 'resource', 'enable', scene.guest.resource),
  },
  {
    name: 'the cluster is shut down right after a move',
    then: 'either',
    mayReboot: true,
    begin: async (scene) => {
      const { guest, secondary } = scene;
      const { lab } = guest;
      await move(scene);
      await guest.promotedOn(secondary);
      await forgetMove(scene, 'primary');
      await shutDown(scene, async () => {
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
    end: powered,
  },
  {
    name: 'the sync cable is pulled while the guest is moved',
    then: 'either',
    begin: async (scene) => {
      await move(scene);
      await cut(scene, 'secondary', 'sync');
    },
    end: async (scene) => {
      await uncut(scene, 'secondary', 'sync');
      await forgetMove(scene, 'secondary');
    },
  },
  {
    name: 'the sync cable is pulled before a guest that is moved runs on',
    then: 'moves',
    begin: async (scene) => {
      await handedOver(scene);
      await cut(scene, 'secondary', 'sync');
      await signal(scene, 'secondary', 'supervisor', 'CONT');
    },
    end: async (scene) => {
      await uncut(scene, 'secondary', 'sync');
      await forgetMove(scene, 'secondary');
    },
  },
  {
    name: 'the sync cable is pulled while the replica is promoted',
    then: 'moves',
    begin: async (scene) => {
      await signal(scene, 'primary', 'QEMU', 'KILL');
      await waitFor(
        'detection of the QEMU crash',
        async () => {
          const { guest, primary } = scene;
          return (await resourceStatus(guest.lab, primary, guest.resource)).engine?.role !== 'primary';
        },
        PATIENCE,
      );
      await cut(scene, 'secondary', 'sync');
    },
    end: (scene) => uncut(scene, 'secondary', 'sync'),
  },
  {
    name: 'the host of the guest in standby while its replica is being made',
    then: 'moves',
    begin: async (scene) => {
      const { guest, primary } = scene;
      await slowlySynced(scene);
      const actions = await ClusterActions.since(guest.lab);
      await command(scene, 'secondary', 'pcs', 'node', 'standby', primary);
      const isDue = async () => (await actions.list()).includes(`demote ${primary}`);
      await waitFor('the demote', isDue, { ...PATIENCE, interval_ms: 100 });
      const { state } = await guest.engine(primary);
      if (state !== 'syncing') throw new Error(`expected state syncing at the demote, found ${state}`);
    },
    end: async (scene) => {
      await unslowed(scene);
      await command(scene, 'secondary', 'pcs', 'node', 'unstandby', scene.primary);
    },
  },
  {
    name: 'the link is lost while the replica is being made, and another one is begun',
    then: 'stays',
    begin: async (scene) => {
      const { guest, primary } = scene;
      await slowlySynced(scene);
      for (let times = 0; times < 2; times += 1) {
        await cut(scene, 'secondary', 'sync');
        await guest.state(primary, ['solo']);
        await uncut(scene, 'secondary', 'sync');
        await guest.state(primary, ['syncing']);
      }
    },
    end: unslowed,
  },
];
