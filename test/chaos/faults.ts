// Single faults. `npm run chaos -- --fault` matches their names.
import type { Network } from '../lab/networks.js';
import { moveCommand } from '../lab/kemari/resource.js';
import { COUNTER_PORT } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import {
  AFTER_REJOIN,
  command,
  ignoreErrors,
  onHost,
  otherSide,
  SIDES,
  signal,
  type Fault,
  type Process,
  type Side,
} from './fault.js';
import { startCluster, cut, dcLost, primaryIsDc, uncut } from './sequences/steps.js';

export function cables(side: Side, ...networks: readonly Network[]): Fault {
  const { length } = networks;
  return {
    name: `${networks.join(' and ')} cable${length > 1 ? 's' : ''} of the ${side} host pulled`,
    then: networks.includes('ring') ? 'either' : 'stays',
    begin: (context) => cut(context, side, ...networks),
    end: (context) => uncut(context, side, ...networks),
  };
}

/** Only the loss of the primary's engine or QEMU causes a failover. */
const afterLossOf = (side: Side, what: Process) =>
  side === 'primary' && what !== 'supervisor' ? 'moves' : 'stays';

export const killed = (side: Side, what: Process): Fault => ({
  name: `${what} of the ${side} killed`,
  then: afterLossOf(side, what),
  begin: (context) => signal(context, side, what, 'KILL'),
});

/** The process is never continued, so Kemari must detect the hang. */
export const permanentHang = (side: Side, what: Process): Fault => ({
  name: `${what} of the ${side} hangs permanently`,
  then: afterLossOf(side, what),
  begin: (context) => signal(context, side, what, 'STOP'),
});

/** The hang may be shorter or longer than the detection timeout. */
export const temporaryHang = (side: Side, what: Process): Fault => ({
  name: `${what} of the ${side} hangs temporarily`,
  then: afterLossOf(side, what) === 'moves' ? 'either' : 'stays',
  begin: (context) => signal(context, side, what, 'STOP'),
  end: (context) => ignoreErrors(signal(context, side, what, 'CONT')),
});

/**
 * A node loses its promotion scores when attrd dies. The DC also removes them when its controller dies. The secondary
 * still has a score, so Pacemaker moves the guest before the supervisor can restore them.
 */
const daemonKilled = (side: Side, daemon: 'pacemaker-attrd' | 'pacemakerd'): Fault => ({
  name: `${daemon} on the ${side} host killed`,
  then: side === 'primary' && daemon === 'pacemaker-attrd' ? 'moves' : 'stays',
  begin: (context) => onHost(context, side, `kill -KILL $(pidof ${daemon})`),
  end: (context) => startCluster(context, side),
});

const CONTROLLERS: readonly Fault[] = [
  {
    name: 'pacemaker-controld on the primary host killed, which is the DC',
    // The new DC clears the old DC's scores and may run the scheduler before they are restored.
    then: 'either',
    begin: async (context) => {
      await primaryIsDc(context);
      await dcLost(context, 'primary');
    },
    end: (context) => startCluster(context, 'primary'),
  },
  {
    name: 'pacemaker-controld on the secondary host killed',
    then: 'stays',
    begin: (context) => onHost(context, 'secondary', 'kill -KILL $(pidof pacemaker-controld)'),
    end: (context) => startCluster(context, 'secondary'),
  },
];

const hostHangs = (side: Side): Fault => ({
  name: `the ${side} host hangs`,
  then: AFTER_REJOIN,
  begin: ({ guest, [side]: node }) => guest.lab.power.hang(node),
  end: ({ guest, [side]: node }) => ignoreErrors(guest.lab.power.unhang(node)),
});

export const powerLost = (side: Side): Fault => ({
  name: `power of the ${side} host lost`,
  then: side === 'primary' ? 'moves' : 'stays',
  begin: ({ guest, [side]: node }) => guest.lab.power.crash(node),
});

const hosts = (side: Side): readonly Fault[] => [
  powerLost(side),
  {
    name: `the ${side} host in standby`,
    then: side === 'primary' ? 'moves' : 'stays',
    begin: (context) => command(context, otherSide(side), 'pcs', 'node', 'standby', context[side]),
    end: (context) => command(context, otherSide(side), 'pcs', 'node', 'unstandby', context[side]),
  },
];

const PROCESSES: readonly Process[] = ['engine', 'QEMU', 'supervisor'];

/** The secondary's QEMU is idle until promotion. The engine must detect the hang earlier, or promotion fails. */
const REPLICA_HANGS: Fault = {
  name: 'QEMU of the secondary hangs permanently, then the primary host fails',
  then: 'moves',
  begin: async (context) => {
    const { guest, primary, secondary } = context;
    const { qemu_pid } = await guest.engine(secondary);
    await signal(context, 'secondary', 'QEMU', 'STOP');
    await waitFor(
      'a new QEMU on the secondary',
      async () => (await guest.engine(secondary)).qemu_pid !== qemu_pid,
      { timeout_ms: 120_000 },
    );
    await guest.protected();
    await guest.lab.power.crash(primary);
  },
  // Continue QEMU in case the hang was not detected.
  end: (context) => ignoreErrors(signal(context, 'secondary', 'QEMU', 'CONT')),
};

/** The replica is discarded too, so Pacemaker cold-boots the guest. */
const POWERED_OFF: Fault = {
  name: 'the guest powers itself off',
  mayReboot: true,
  begin: async ({ guest }) => {
    const script = `exec 3<>/dev/tcp/${guest.address}/${COUNTER_PORT}; echo poweroff >&3; sleep 1`;
    await guest.lab.client.run(['bash', '-c', script]);
  },
};

/** Faults that have no dedicated scenario. */
export const HANGS_AND_DAEMONS: readonly Fault[] = [
  ...SIDES.flatMap((side) => [
    hostHangs(side),
    ...PROCESSES.map((what) => temporaryHang(side, what)),
    permanentHang(side, 'supervisor'),
    daemonKilled(side, 'pacemaker-attrd'),
    daemonKilled(side, 'pacemakerd'),
  ]),
  ...CONTROLLERS,
  permanentHang('secondary', 'engine'),
  REPLICA_HANGS,
];

const AN_HOUR_S = 3600;

/** Wall clock steps, as made by an administrator or NTP. */
export const CLOCKS: readonly Fault[] = [
  ...SIDES.flatMap((side) =>
    (
      [
        ['forward', AN_HOUR_S],
        ['back', -AN_HOUR_S],
      ] as const
    ).map(([where, offset_s]): Fault => ({
      name: `the clock of the ${side} host is set an hour ${where}`,
      then: 'stays',
      begin: ({ guest: { lab }, [side]: node }) => lab.setClock(node, offset_s),
    })),
  ),
  {
    name: "the primary host fails with its clock two hours ahead of the secondary's",
    then: 'moves',
    begin: async ({ guest: { lab }, primary, secondary }) => {
      await lab.setClock(primary, AN_HOUR_S);
      await lab.setClock(secondary, -AN_HOUR_S);
      await lab.power.crash(primary);
    },
  },
];

const ofSide = (side: Side): readonly Fault[] => [
  ...hosts(side),
  cables(side, 'sync'),
  cables(side, 'ring'),
  cables(side, 'ring', 'sync'),
  cables(side, 'mgmt'),
  ...PROCESSES.map((what) => killed(side, what)),
];

export const FAULTS: readonly Fault[] = [
  ...SIDES.flatMap(ofSide),
  POWERED_OFF,
  ...HANGS_AND_DAEMONS,
  permanentHang('primary', 'engine'),
  permanentHang('primary', 'QEMU'),
  ...CLOCKS,
  {
    name: 'partition without working fencing',
    begin: async (context) => {
      await Promise.all(SIDES.map((side) => cut(context, side, 'mgmt')));
      await cut(context, 'secondary', 'ring', 'sync');
    },
    end: async (context) => {
      await Promise.all(SIDES.map((side) => uncut(context, side, 'mgmt')));
      await uncut(context, 'secondary', 'ring', 'sync');
    },
  },
  {
    name: 'the guest is moved',
    then: 'moves',
    begin: (context) =>
      command(context, 'primary', ...moveCommand(context.guest.resource, context.secondary), '--wait=60'),
  },
];
