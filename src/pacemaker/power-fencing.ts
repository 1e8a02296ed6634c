import { descendants, type Element } from '../common/xml.js';
import { namesOfNodes } from './cib.js';

/** Fabric and no-op fence agents. They leave the node running, so its guest could still send output. */
export const LEAVES_RUNNING =
  /^(?:fence_(?:scsi|mpath|brocade|sanbox2|cisco_mds|ifmib|dummy|heuristics_ping)|null)$/;

/**
 * Returns the agent of a device that could fence a node without powering it off. Such a device is safe if it shares a
 * topology level with a power fencing device. Pure.
 */
export function nonPowerFenceAgent(cib: Element): string | undefined {
  const devices = descendants(cib, 'primitive').filter((one) => one.attributes.get('class') === 'stonith');
  const agents = new Map(
    devices.map(({ attributes }) => [attributes.get('id') ?? '', attributes.get('type') ?? '']),
  );
  const leavesRunning = (id: string) => LEAVES_RUNNING.test(agents.get(id) ?? '');
  const ways = namesOfNodes(cib).flatMap((node) => {
    const levels = levelsOf(cib, node);
    return levels.length > 0 ? levels : [...agents.keys()].map((id) => [id]);
  });
  const [device] = ways.find((together) => together.every(leavesRunning)) ?? [];
  return device === undefined ? undefined : agents.get(device);
}

/**
 * The devices of each level that targets the node by name. Patterns and attributes are not evaluated. Without a level,
 * any single device may fence the node.
 */
export function levelsOf(cib: Element, node: string): readonly (readonly string[])[] {
  return descendants(cib, 'fencing-level')
    .filter(({ attributes }) => attributes.get('target') === node)
    .map(({ attributes }) => (attributes.get('devices') ?? '').split(',').map((id) => id.trim()));
}

/**
 * Returns the cause and the remedy if fencing cannot guarantee that a node is off. Pure.
 * @param enable the command that turns fencing on, if the caller knows the cluster's version
 */
export function fencingFault(
  fencing: boolean,
  nonPowerAgent: string | undefined,
  enable?: string,
): readonly [cause: string, remedy: string] | undefined {
  if (!fencing)
    return [
      'fencing is turned off in this cluster',
      enable === undefined ? 'turn it on with the command that kemari doctor gives' : `run ${enable}`,
    ];
  if (nonPowerAgent === undefined) return undefined;
  return [
    `${nonPowerAgent} does not power nodes off`,
    'add a level with a power fencing device for each node by name (pcs stonith level)',
  ];
}

/** {@link fencingFault} as one message. */
export function fencingProblem(...evidence: Parameters<typeof fencingFault>): string | undefined {
  return fencingFault(...evidence)?.join(': ');
}
