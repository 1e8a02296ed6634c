// The findings of `kemari doctor` about what two VMs must not share.
import type { Element } from '../common/xml.js';
import type { Finding } from '../doctor/finding.js';
import { describeDuplicate, duplicatesOf, readClusterDomains } from '../ownership/duplicates.js';
import { vmResources, type VmResource } from '../pacemaker/resources.js';
import { parsePort, reservationOf } from '../pacemaker/sync-ports.js';

/** Reports each duplicate once, for the newer resource. */
export async function examineDuplicates(cluster: Element): Promise<Finding[]> {
  const domains = await readClusterDomains(cluster);
  const inDomains = domains.flatMap((own, index) =>
    domains.slice(0, index).flatMap((other) =>
      duplicatesOf(own, other).map((duplicate): Finding => ({
        about: `resource ${own.resource}`,
        verdict: duplicate.kind === 'disk' || duplicate.kind === 'MAC address' ? 'bad' : 'weak',
        says: describeDuplicate(duplicate, other.resource),
        remedy: `on every node, change the ${duplicate.kind} in ${own.config}, or in ${other.config} if that is the copy`,
      })),
    ),
  );
  return [...inDomains, ...examineSyncPorts(vmResources(cluster))];
}

function examineSyncPorts(vms: readonly VmResource[]): Finding[] {
  const portOf = (vm: VmResource) =>
    parsePort(vm.parameters.get('sync_port')) ?? parsePort(reservationOf(vm));
  const addressesOf = ({ parameters }: VmResource) =>
    parameters.get('sync_address') ?? parameters.get('migration_network_suffix');
  return vms.flatMap((vm, index): Finding[] => {
    const port = portOf(vm);
    const other = vms
      .slice(0, index)
      .find((one) => portOf(one) === port && addressesOf(one) === addressesOf(vm));
    if (port === undefined || !other) return [];
    const duplicate = { kind: 'sync port', value: String(port), effect: 'only one can start on a node' };
    const remedy = `choose a free port: pcs resource update ${vm.id} sync_port=PORT`;
    return [
      { about: `resource ${vm.id}`, verdict: 'bad', says: describeDuplicate(duplicate, other.id), remedy },
    ];
  });
}
