// Single faults. `npm run chaos -- --fault` matches their names.
import type { Network } from '../lab/networks.js';
import { moveCommand } from '../lab/kemari/resource.js';
import { COUNTER_PORT } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import {
  command,
  ifOn,
  onHost,
  otherSide,
  SIDES,
  signal,
  type Fault,
  type Process,
  type Side,
} from './fault.js';
import { clusterStarted, cut, dcLost, primaryIsDc, uncut } from './sequences/steps.js';

function cables(side: Side, ...networks: readonly Network[]): Fault {
  const { length } = networks;
  return {
    name: `${networks.join(' and ')} cable${length > 1 ? 's' : ''} of the ${side} host pulled`,
    then: networks.includes('ring') ? 'either' : 'stays',
    begin: (scene) => cut(scene, side, ...networks),
    end: (scene) => uncut(scene, side, ...networks),
  };
}

/** Only the loss of the primary's engine or QEMU causes a failover. */
const afterLossOf = (side: Side, what: Process) =>
  side === 'primary' && what !== 'supervisor' ? 'moves' : 'stays';

const killed = (side: Side, what: Process): Fault => ({
  name: `${what} of the ${side} killed`,
  then: afterLossOf(side, what),
  begin: (scene) => signal(scene, side, what, 'KILL'),
});

/** The process is never continued, so Kemari must detect the hang. */
const hungForGood = (side: Side, what: Process): Fault => ({
  name: `${what} of the ${side} hangs for good`,
  then: afterLossOf(side, what),
  begin: (scene) => signal(scene, side, what, 'STOP'),
});

/** The hang may be shorter or longer than the detection timeout. */
const hungForAWhile = (side: Side, what: Process): Fault => ({
  name: `${what} of the ${side} hangs for a while`,
  then: afterLossOf(side, what) === 'moves' ? 'either' : 'stays',
  begin: (scene) => signal(scene, side, what, 'STOP'),
  end: (scene) => ifOn(signal(scene, side, what, 'CONT')),
});

/**
 * A node loses its promotion scores when attrd dies. The DC also removes them when its controller dies. The secondary
 * still has a score, so Pacemaker moves the guest before the supervisor can restore them.
 */
const daemonKilled = (side: Side, daemon: 'pacemaker-attrd' | 'pacemakerd'): Fault => ({
  name: `${daemon} on the ${side} host killed`,
  then: side === 'primary' && daemon === 'pacemaker-attrd' ? 'moves' : 'stays',
  begin: (scene) => onHost(scene, side, `kill -KILL $(pidof ${daemon})`),
  end: (scene) => clusterStarted(scene, side),
});

const CONTROLLERS: readonly Fault[] = [
  {
    name: 'pacemaker-controld on the primary host killed, which is the DC',
    // The new DC clears the old DC's scores and may run the scheduler before they are restored.
    then: 'either',
    begin: async (scene) => {
      await primaryIsDc(scene);
      await dcLost(scene, 'primary');
    },
    end: (scene) => clusterStarted(scene, 'primary'),
  },
  {
    name: 'pacemaker-controld on the secondary host killed',
    then: 'stays',
    begin: (scene) => onHost(scene, 'secondary', 'kill -KILL $(pidof pacemaker-controld)'),
    end: (scene) => clusterStarted(scene, 'secondary'),
  },
];

const hostHangs = (side: Side): Fault => ({
  name: `the ${side} host hangs`,
  then: side === 'primary' ? 'either' : 'stays',
  begin: ({ guest, [side]: node }) => guest.lab.power.hang(node),
  end: ({ guest, [side]: node }) => ifOn(guest.lab.power.unhang(node)),
});

const hosts = (side: Side): readonly Fault[] => [
  {
    name: `power of the ${side} host lost`,
    then: side === 'primary' ? 'moves' : 'stays',
    begin: ({ guest, [side]: node }) => guest.lab.power.crash(node),
  },
  {
    name: `the ${side} host in standby`,
    then: side === 'primary' ? 'moves' : 'stays',
    begin: (scene) => command(scene, otherSide(side), 'pcs', 'node', 'standby', scene[side]),
    end: (scene) => command(scene, otherSide(side), 'pcs', 'node', 'unstandby', scene[side]),
  },
];

const PROCESSES: readonly Process[] = ['engine', 'QEMU', 'supervisor'];

/** The secondary's QEMU is idle until promotion. The engine must detect the hang earlier, or promotion fails. */
const REPLICA_HANGS: Fault = {
  name: 'QEMU of the secondary hangs for good, and later the host of the guest dies',
  then: 'moves',
  begin: async (scene) => {
    const { guest, primary, secondary } = scene;
    const { qemu_pid } = await guest.engine(secondary);
    await signal(scene, 'secondary', 'QEMU', 'STOP');
    await waitFor(
      'a new QEMU on the secondary',
      async () => (await guest.engine(secondary)).qemu_pid !== qemu_pid,
      { timeout_ms: 120_000 },
    );
    await guest.protected();
    await guest.lab.power.crash(primary);
  },
  // Continue QEMU in case the hang was not detected.
  end: (scene) => ifOn(signal(scene, 'secondary', 'QEMU', 'CONT')),
};

/** The replica is discarded too, so Pacemaker cold-boots the guest. */
const POWERED_OFF: Fault = {
  name: 'the guest powers itself off',
  mayReboot: true,
  begin: async ({ guest }) => {
    const tell = `exec 3<>/dev/tcp/${guest.address}/${COUNTER_PORT}; echo poweroff >&3; sleep 1`;
    await guest.lab.client.run(['bash', '-c', tell]);
  },
};

/** Faults that have no dedicated scenario. */
export const HANGS_AND_DAEMONS: readonly Fault[] = [
  POWERED_OFF,
  ...SIDES.flatMap((side) => [
    hostHangs(side),
    ...PROCESSES.map((what) => hungForAWhile(side, what)),
    hungForGood(side, 'supervisor'),
    daemonKilled(side, 'pacemaker-attrd'),
    daemonKilled(side, 'pacemakerd'),
  ]),
  ...CONTROLLERS,
  hungForGood('secondary', 'engine'),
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
    ).map(([where, off_by_s]): Fault => ({
      name: `the clock of the ${side} host is set an hour ${where}`,
      then: 'stays',
      begin: ({ guest: { lab }, [side]: node }) => lab.setClock(node, off_by_s),
    })),
  ),
  {
    name: "the host of the guest dies, whose clock is two hours ahead of the other's",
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
  ...HANGS_AND_DAEMONS,
  hungForGood('primary', 'engine'),
  hungForGood('primary', 'QEMU'),
  ...CLOCKS,
  {
    name: 'the hosts lose each other while fencing does not work',
    begin: async (scene) => {
      await Promise.all(SIDES.map((side) => cut(scene, side, 'mgmt')));
      await cut(scene, 'secondary', 'ring', 'sync');
    },
    end: async (scene) => {
      await Promise.all(SIDES.map((side) => uncut(scene, side, 'mgmt')));
      await uncut(scene, 'secondary', 'ring', 'sync');
    },
  },
  {
    name: 'the guest is moved',
    then: 'moves',
    begin: (scene) =>
      command(scene, 'primary', ...moveCommand(scene.guest.resource, scene.secondary), '--wait=60'),
  },
];
