// Steps shared by the fault sequences.
import { setTimeout as sleep } from 'node:timers/promises';
import { INTERFACES, type Network } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import {
  command,
  ignoreErrors,
  onHost,
  otherSide,
  signal,
  type Fault,
  type FaultContext,
  type Side,
} from '../fault.js';

/** A fault with an explicit expected placement. */
export type Sequence = Fault & Required<Pick<Fault, 'then'>>;

export const WAIT = { timeout_ms: 60_000, interval_ms: 20 };

/** In a fault, `ring` stands for all Corosync links. */
const cablesOf = ({ guest }: FaultContext, networks: readonly Network[]) =>
  networks.flatMap((network) => (network === 'ring' ? guest.lab.settings.rings : [network]));

export const cut = (context: FaultContext, side: Side, ...networks: readonly Network[]) =>
  Promise.all(
    cablesOf(context, networks).map((network) => context.guest.lab.power.cut(context[side], network)),
  );
export const uncut = (context: FaultContext, side: Side, ...networks: readonly Network[]) =>
  Promise.all(
    cablesOf(context, networks).map((network) => context.guest.lab.power.uncut(context[side], network)),
  );

/** Powers on every host that is off. */
export async function powerOnAll({ guest: { lab } }: FaultContext): Promise<void> {
  for (const node of lab.nodes) if (!(await lab.power.isOn(node))) await lab.power.on(node);
}

/**
 * Restarts the cluster stack unless the host is off. A badly timed daemon respawn can shut down both Pacemaker and
 * Corosync permanently.
 */
export const startCluster = (context: FaultContext, side: Side) =>
  ignoreErrors(onHost(context, side, '/run/project/test/lab/node/start-cluster.sh'));

/** Waits until a host is fenced and returns its name. */
export const fenced = ({ guest: { lab } }: FaultContext) =>
  waitFor(
    'a host to be fenced',
    async () => {
      const on = await Promise.all(lab.nodes.map((node) => lab.power.isOn(node)));
      return lab.nodes.find((_, index) => !on[index]);
    },
    { ...WAIT, interval_ms: 100 },
  );

/** Cuts the replication link and waits until the guest runs unprotected. */
export async function runUnprotected(context: FaultContext): Promise<void> {
  await cut(context, 'secondary', 'sync');
  await context.guest.state(context.primary, ['solo']);
}

/** Throws if the guest releases output. A timeout must never substitute for fencing confirmation. */
export async function assertNoOutput({ traffic: { answers } }: FaultContext): Promise<void> {
  // Let in-flight replies arrive.
  await sleep(1000);
  const { length } = answers.list;
  await sleep(4000);
  if (answers.list.length > length) throw new Error('the guest released output without fencing confirmation');
}

const shapeLink = (context: FaultContext, change: 'add' | 'del', ...words: readonly string[]) =>
  command(context, 'primary', 'tc', 'qdisc', change, 'dev', INTERFACES.sync, 'root', ...words);

/** Throttles the link and kills the secondary engine, which keeps the primary in `syncing` for several seconds. */
export async function startThrottledSync(context: FaultContext, rate = '80mbit'): Promise<void> {
  await shapeLink(context, 'add', 'tbf', 'rate', rate, 'burst', '64kb', 'latency', '400ms');
  await signal(context, 'secondary', 'engine', 'KILL');
  await context.guest.state(context.primary, ['syncing']);
}

export const removeThrottle = (context: FaultContext) => ignoreErrors(shapeLink(context, 'del'));

const isDc = async (context: FaultContext, side: Side) =>
  (await context.guest.lab.status(context[side])).dc === context[side];

/** Kills the DC's controller and waits until the other node is the DC. */
export async function dcLost(context: FaultContext, side: Side): Promise<void> {
  const other = otherSide(side);
  await onHost(context, side, 'kill -KILL $(pidof pacemaker-controld)');
  await waitFor(`the DC on ${context[other]}`, () => isDc(context, other), WAIT);
}

/** Makes the primary the DC. The reverse is not possible without moving the guest. */
export async function primaryIsDc(context: FaultContext): Promise<void> {
  if (await isDc(context, 'primary')) return;
  await dcLost(context, 'secondary');
  await context.guest.lab.settled(WAIT.timeout_ms);
  // The new DC may have fenced the host of the old one.
  await context.guest.protected();
}
