// Combines a storage failure in the state directory with a second fault.
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../../lab/wait-for.js';
import { command, onHost, signal, type Scene, type Side } from '../fault.js';
import { cut, fenced, PATIENCE, uncut, type Sequence } from './steps.js';

const stateOf = ({ guest }: Scene) => `/var/lib/kemari/${guest.resource}`;

interface Trouble {
  readonly name: string;
  begin(scene: Scene, side: Side): Promise<unknown>;
  end(scene: Scene, side: Side): Promise<unknown>;
}

/** Rejects writes and keeps the existing contents. */
const READ_ONLY: Trouble = {
  name: 'read-only',
  begin: async (scene, side) => {
    const state = stateOf(scene);
    await command(scene, side, 'mount', '--bind', state, state);
    // The remount fails while a file is open for writing.
    await waitFor(
      'the read-only remount',
      async () => {
        await command(scene, side, 'mount', '-o', 'remount,bind,ro', state);
        return true;
      },
      PATIENCE,
    );
  },
  end: (scene, side) => command(scene, side, 'umount', stateOf(scene)),
};

/** Replaces the directory with a small, full tmpfs. */
const FULL: Trouble = {
  name: 'full',
  begin: (scene, side) => {
    const state = stateOf(scene);
    const fill = `cp -a ${state} /run/state && mount -t tmpfs -o size=64k tmpfs ${state} && cp -a /run/state/. ${state}`;
    return command(scene, side, 'bash', '-ec', `${fill}; ! dd if=/dev/zero of=${state}/rest bs=4k`);
  },
  end: async (scene, side) => {
    // Preserve the changes made during the fault.
    const state = stateOf(scene);
    const restore = `rm -r ${state}/rest /run/state; cp -a ${state} /run/state; umount ${state}; cp -a /run/state/. ${state}`;
    await signal(scene, side, 'supervisor', 'STOP');
    await command(scene, side, 'bash', '-ec', restore);
    await signal(scene, side, 'supervisor', 'CONT');
  },
};

/** Blocks all I/O with a FUSE mount whose server never responds. */
const HANGING: Trouble = {
  name: 'on a disk that hangs',
  begin: (scene, side) => {
    const mount = `mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hangs ${stateOf(scene)}`;
    const serve = 'setsid sleep infinity </dev/null >/dev/null 2>&1 & echo $! >/run/hangs.pid';
    return command(scene, side, 'bash', '-ec', `exec 3<>/dev/fuse; ${mount}; ${serve}`);
  },
  end: (scene, side) => onHost(scene, side, `kill $(cat /run/hangs.pid); umount --lazy ${stateOf(scene)}`),
};

const TWO_MONITORS_MS = 12_000;

type Event = Pick<Sequence, 'name' | 'then' | 'begin' | 'end'>;

const CABLE: Event = {
  name: 'the sync cable is pulled',
  then: 'stays',
  begin: (scene) => cut(scene, 'secondary', 'sync'),
  end: (scene) => uncut(scene, 'secondary', 'sync'),
};

const QEMU: Event = {
  name: 'QEMU dies there',
  then: 'moves',
  begin: (scene) => signal(scene, 'primary', 'QEMU', 'KILL'),
};

const SUPERVISOR: Event = {
  name: 'the supervisor dies there',
  then: 'stays',
  begin: async (scene) => {
    await signal(scene, 'primary', 'supervisor', 'KILL');
    await sleep(TWO_MONITORS_MS);
  },
};

/**
 * The promotion blocks on the state directory while the former primary rejoins. Pacemaker does not probe that node
 * until the promotion has finished.
 */
const BACK_FIRST: Sequence = {
  name: "the host of the guest is back before the replica's host can write to its state folder",
  then: 'moves',
  begin: async (scene) => {
    const { lab } = scene.guest;
    await lab.power.crash(scene.primary);
    await fenced(scene);
    await READ_ONLY.begin(scene, 'secondary');
    const isBack = async () =>
      (await lab.status(scene.secondary)).nodes.some(({ name, online }) => name === scene.primary && online);
    await waitFor(`${scene.primary} to rejoin`, isBack, PATIENCE);
  },
  end: async (scene) => {
    await READ_ONLY.end(scene, 'secondary');
    await scene.guest.state(scene.secondary, ['solo', 'syncing', 'protected'], 2 * PATIENCE.timeout_ms);
    const { failures } = await scene.guest.lab.status(scene.secondary);
    const failed = failures.find(({ operation }) => operation.includes('_promote_'));
    if (failed) throw new Error(`a promotion failed before the guest resumed: ${failed.exit_reason}`);
  },
};

const during = (trouble: Trouble, side: Side, event: Event): Sequence => ({
  name: `the ${side}'s state folder is ${trouble.name} when ${event.name}`,
  then: event.then,
  begin: async (scene) => {
    await trouble.begin(scene, side);
    await event.begin(scene);
  },
  end: async (scene) => {
    await trouble.end(scene, side);
    await event.end?.(scene);
  },
});

export const DISKS: readonly Sequence[] = [
  during(READ_ONLY, 'primary', CABLE),
  during(READ_ONLY, 'secondary', CABLE),
  during(FULL, 'primary', CABLE),
  during(FULL, 'secondary', CABLE),
  during(HANGING, 'primary', CABLE),
  BACK_FIRST,
  during(HANGING, 'primary', QEMU),
  during(HANGING, 'primary', SUPERVISOR),
];
