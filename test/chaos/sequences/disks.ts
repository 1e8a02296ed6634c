// Combines a storage failure in the state directory with a second fault.
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../../lab/wait-for.js';
import { command, onHost, signal, type FaultContext, type Side } from '../fault.js';
import { cut, fenced, WAIT, uncut, type Sequence } from './steps.js';

const stateOf = ({ guest }: FaultContext) => `/var/lib/kemari/${guest.resource}`;

interface StorageFault {
  readonly name: string;
  begin(context: FaultContext, side: Side): Promise<unknown>;
  end(context: FaultContext, side: Side): Promise<unknown>;
}

/** Rejects writes and keeps the existing contents. */
const READ_ONLY: StorageFault = {
  name: 'read-only',
  begin: async (context, side) => {
    const state = stateOf(context);
    await command(context, side, 'mount', '--bind', state, state);
    // The remount fails while a file is open for writing.
    await waitFor(
      'the read-only remount',
      async () => {
        await command(context, side, 'mount', '-o', 'remount,bind,ro', state);
        return true;
      },
      WAIT,
    );
  },
  end: (context, side) => command(context, side, 'umount', stateOf(context)),
};

/** Replaces the directory with a small, full tmpfs. */
const FULL: StorageFault = {
  name: 'full',
  begin: (context, side) => {
    const state = stateOf(context);
    const fill = `cp -a ${state} /run/state && mount -t tmpfs -o size=64k tmpfs ${state} && cp -a /run/state/. ${state}`;
    return command(context, side, 'bash', '-ec', `${fill}; ! dd if=/dev/zero of=${state}/rest bs=4k`);
  },
  end: async (context, side) => {
    // Preserve the changes made during the fault.
    const state = stateOf(context);
    const restore = `rm -r ${state}/rest /run/state; cp -a ${state} /run/state; umount ${state}; cp -a /run/state/. ${state}`;
    await signal(context, side, 'supervisor', 'STOP');
    await command(context, side, 'bash', '-ec', restore);
    await signal(context, side, 'supervisor', 'CONT');
  },
};

/** Blocks all I/O with a FUSE mount whose server never responds. */
const HANGING: StorageFault = {
  name: 'unresponsive',
  begin: (context, side) => {
    const mount = `mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hangs ${stateOf(context)}`;
    const serve = 'setsid sleep infinity </dev/null >/dev/null 2>&1 & echo $! >/run/hangs.pid';
    return command(context, side, 'bash', '-ec', `exec 3<>/dev/fuse; ${mount}; ${serve}`);
  },
  end: (context, side) =>
    onHost(context, side, `kill $(cat /run/hangs.pid); umount --lazy ${stateOf(context)}`),
};

const TWO_MONITORS_MS = 12_000;

type Event = Pick<Sequence, 'name' | 'then' | 'begin' | 'end'>;

const CABLE: Event = {
  name: 'the replication link fails',
  then: 'stays',
  begin: (context) => cut(context, 'secondary', 'sync'),
  end: (context) => uncut(context, 'secondary', 'sync'),
};

const QEMU: Event = {
  name: 'its QEMU crashes',
  then: 'moves',
  begin: (context) => signal(context, 'primary', 'QEMU', 'KILL'),
};

const SUPERVISOR: Event = {
  name: 'its supervisor crashes',
  then: 'stays',
  begin: async (context) => {
    await signal(context, 'primary', 'supervisor', 'KILL');
    await sleep(TWO_MONITORS_MS);
  },
};

/**
 * The promotion blocks on the state directory while the former primary rejoins. Pacemaker does not probe that node
 * until the promotion has finished.
 */
const BACK_FIRST: Sequence = {
  name: 'the former primary rejoins while a read-only state directory delays the promotion',
  then: 'moves',
  begin: async (context) => {
    const { lab } = context.guest;
    await lab.power.crash(context.primary);
    await fenced(context);
    await READ_ONLY.begin(context, 'secondary');
    const isBack = async () =>
      (await lab.status(context.secondary)).nodes.some(
        ({ name, online }) => name === context.primary && online,
      );
    await waitFor(`${context.primary} to rejoin`, isBack, WAIT);
  },
  end: async (context) => {
    await READ_ONLY.end(context, 'secondary');
    await context.guest.state(context.secondary, ['solo', 'syncing', 'protected'], 2 * WAIT.timeout_ms);
    const { failures } = await context.guest.lab.status(context.secondary);
    const failed = failures.find(({ operation }) => operation.includes('_promote_'));
    if (failed) throw new Error(`a promotion failed before the guest resumed: ${failed.exit_reason}`);
  },
};

const during = (storageFault: StorageFault, side: Side, event: Event): Sequence => ({
  name: `the ${side}'s state directory is ${storageFault.name} when ${event.name}`,
  then: event.then,
  begin: async (context) => {
    await storageFault.begin(context, side);
    await event.begin(context);
  },
  end: async (context) => {
    await storageFault.end(context, side);
    await event.end?.(context);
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
