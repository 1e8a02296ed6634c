// Injects the fault of a scenario.
import { QNETD_ADDRESS, type Network } from '../../lab/networks.js';
import { Partitions, QUORUM_HOST, type Path } from '../../lab/partitions.js';
import type { Fault, NetworkName, Role } from './scenario.js';
import { nodeOf, type Cast, type Site } from './site.js';

const NETWORKS: Readonly<Record<NetworkName, readonly Network[]>> = {
  cluster: ['ring', 'ring1'],
  sync: ['sync'],
  quorum: ['quorum'],
  every: ['ring', 'ring1', 'sync', 'quorum'],
};

type End = () => Promise<unknown>;

/** @returns the function that ends the fault, and powers a machine on that is still off */
export async function beginFault(site: Site, cast: Cast, fault: Fault): Promise<End> {
  const { lab } = site;
  const hostOf = (role: Role) => (role === 'device host' ? QUORUM_HOST : nodeOf(cast, role));
  switch (fault.kind) {
    case 'power': {
      if (fault.machine === 'device host') return await cutPowerOfDeviceHost(site);
      const node = hostOf(fault.machine);
      await lab.power.crash(node);
      return async () => (await lab.power.isOn(node)) || lab.power.on(node);
    }
    case 'stall': {
      // From the nodes, a stalled host looks like a stalled network.
      if (fault.machine === 'device host') return await block(site, [QUORUM_HOST], lab.nodes, 'quorum');
      const node = hostOf(fault.machine);
      await lab.power.hang(node);
      return async () => (await lab.power.isOn(node)) && lab.power.unhang(node);
    }
    case 'qnetd stall':
      await lab.note(QUORUM_HOST, 'stall corosync-qnetd');
      await lab.qnetd.signal('STOP');
      return () => lab.qnetd.signal('CONT');
    case 'network stall': {
      const all = [...lab.nodes, ...(lab.settings.qdevice ? [QUORUM_HOST] : [])];
      return await block(site, all, all, fault.network);
    }
    case 'partition':
      return await block(site, fault.groups[0].map(hostOf), fault.groups[1].map(hostOf), 'every');
  }
}

/** Drops the packets between two groups. The fence devices and the guest's clients stay reachable. */
async function block(
  { lab }: Site,
  some: readonly string[],
  others: readonly string[],
  name: NetworkName,
): Promise<End> {
  const pairs = some.flatMap((one) => others.flatMap((other) => [`${one} ${other}`, `${other} ${one}`]));
  const paths = [...new Set(pairs)].flatMap((pair): Path[] => {
    const [from = '', to = ''] = pair.split(' ');
    const isUsed = (network: Network) => from !== to && (network === 'quorum') === pair.includes(QUORUM_HOST);
    return NETWORKS[name].filter(isUsed).map((network) => ({ from, to, network }));
  });
  const partitions = new Partitions(lab);
  await partitions.block(paths);
  return () => partitions.heal();
}

/** The nodes must not see the connections close, so the packets are dropped first. */
async function cutPowerOfDeviceHost(site: Site): Promise<End> {
  const { lab, witnesses } = site;
  const heal = await block(site, [QUORUM_HOST], lab.nodes, 'quorum');
  await lab.qnetd.stop();
  const witness = witnesses.find(({ host }) => host === QNETD_ADDRESS);
  // A condition may have stopped the witness already.
  const wasRunning = await witness?.kill().then(
    () => true,
    () => false,
  );
  return async () => {
    await heal();
    await lab.qnetd.start();
    if (wasRunning) await witness?.start();
  };
}
