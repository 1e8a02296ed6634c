// Steps shared by the fault sequences.
import { setTimeout as sleep } from 'node:timers/promises';
import { INTERFACES, type Network } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { command, ifOn, onHost, otherSide, signal, type Fault, type Scene, type Side } from '../fault.js';

/** A fault with an explicit expected placement. */
export type Sequence = Fault & Required<Pick<Fault, 'then'>>;

export const PATIENCE = { timeout_ms: 60_000, interval_ms: 20 };

export const cut = (scene: Scene, side: Side, ...networks: readonly Network[]) =>
  Promise.all(networks.map((network) => scene.guest.lab.power.cut(scene[side], network)));
export const uncut = (scene: Scene, side: Side, ...networks: readonly Network[]) =>
  Promise.all(networks.map((network) => scene.guest.lab.power.uncut(scene[side], network)));

/** Powers on every host that is off. */
export async function powered({ guest: { lab } }: Scene): Promise<void> {
  for (const node of lab.nodes) if (!(await lab.power.isOn(node))) await lab.power.on(node);
}

/**
 * Restarts the cluster stack unless the host is off. A badly timed daemon respawn can shut down both Pacemaker and
 * Corosync permanently.
 */
export const clusterStarted = (scene: Scene, side: Side) =>
  ifOn(onHost(scene, side, '/run/project/test/lab/node/start-cluster.sh'));

/** Waits until a host is fenced and returns its name. */
export const fenced = ({ guest: { lab } }: Scene) =>
  waitFor(
    'a host to be fenced',
    async () => {
      const on = await Promise.all(lab.nodes.map((node) => lab.power.isOn(node)));
      return lab.nodes.find((_, index) => !on[index]);
    },
    { ...PATIENCE, interval_ms: 100 },
  );

/** Cuts the replication link and waits until the guest runs unprotected. */
export async function alone(scene: Scene): Promise<void> {
  await cut(scene, 'secondary', 'sync');
  await scene.guest.state(scene.primary, ['solo']);
}

/** Throws if the guest releases output. A timeout must never substitute for fencing confirmation. */
export async function silent({ traffic: { answers } }: Scene): Promise<void> {
  // Let in-flight replies arrive.
  await sleep(1000);
  const { length } = answers.list;
  await sleep(4000);
  if (answers.list.length > length) throw new Error('the guest released output without fencing confirmation');
}

const shaped = (scene: Scene, change: 'add' | 'del', ...words: readonly string[]) =>
  command(scene, 'primary', 'tc', 'qdisc', change, 'dev', INTERFACES.sync, 'root', ...words);

/** Throttles the link and kills the secondary engine, which keeps the primary in `syncing` for several seconds. */
export async function slowlySynced(scene: Scene): Promise<void> {
  await shaped(scene, 'add', 'tbf', 'rate', '80mbit', 'burst', '64kb', 'latency', '400ms');
  await signal(scene, 'secondary', 'engine', 'KILL');
  await scene.guest.state(scene.primary, ['syncing']);
}

export const unslowed = (scene: Scene) => ifOn(shaped(scene, 'del'));

const isDc = async (scene: Scene, side: Side) =>
  (await scene.guest.lab.status(scene[side])).dc === scene[side];

/** Kills the DC's controller and waits until the other node is the DC. */
export async function dcLost(scene: Scene, side: Side): Promise<void> {
  const other = otherSide(side);
  await onHost(scene, side, 'kill -KILL $(pidof pacemaker-controld)');
  await waitFor(`the DC on ${scene[other]}`, () => isDc(scene, other), PATIENCE);
}

/** Makes the primary the DC. The reverse is not possible without moving the guest. */
export async function primaryIsDc(scene: Scene): Promise<void> {
  if (await isDc(scene, 'primary')) return;
  await dcLost(scene, 'secondary');
  await scene.guest.lab.settled(PATIENCE.timeout_ms);
  // The new DC may have fenced the host of the old one.
  await scene.guest.protected();
}
