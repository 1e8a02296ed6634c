import { and, fencersElsewhere, fencersOf, type DoctorEvidence, type Finding } from './finding.js';

/** Management controllers that share the power supply of their host. */
const OWN_POWER =
  /^(?:fence_(?:ipmilan|ipmilanplus|idrac|drac\w*|ilo\w*|imm|redfish|rsa|rsb|cisco_ucs_imc)|external\/ipmi)$/;

/** Checks that each node can be fenced, which every failover requires. */
export function examineFencing(evidence: DoctorEvidence): readonly Finding[] {
  const { fencing, non_power_agent } = evidence.settings;
  const fabric = [...evidence.settings.devices.values()].find(({ agent }) => agent === non_power_agent);
  if (fencing && non_power_agent !== undefined)
    return [
      {
        about: 'fencing',
        verdict: 'bad',
        says: `${non_power_agent} may be the only device that fences a node, and it does not power the node off. The guest could keep running there, so Kemari refuses to fail over`,
        remedy: `for each node, combine it with a power fencing device in one level: pcs stonith level add 1 NODE POWER-DEVICE ${fabric?.id ?? 'FABRIC-DEVICE'}`,
      },
    ];
  if (fencing)
    return evidence.settings.nodes.flatMap((node) => {
      const devices = fencersOf(evidence, node);
      if (devices.length === 0 && fencersElsewhere(evidence).length > 0) return [];
      return [{ about: `fencing of ${node}`, ...examineNode(node, devices, evidence) }];
    });
  return [
    {
      about: 'fencing',
      verdict: 'bad',
      says: 'fencing is turned off: a guest cannot fail over, because the cluster cannot confirm that the failed node is down',
      remedy: `set up a fencing device for each node, then: ${evidence.settings.enable_command}`,
    },
  ];
}

function examineNode(
  node: string,
  devices: readonly string[],
  { settings, status, records }: DoctorEvidence,
): Omit<Finding, 'about'> {
  if (devices.length === 0)
    return {
      verdict: 'bad',
      says: `no device can fence ${node}: if it fails, its guests stay down until an administrator confirms that it is off`,
      remedy: `pcs stonith create fence-${node} AGENT pcmk_host_list=${node} …`,
    };
  // Pacemaker retries a failed fencing at once, so the failure is often behind a pending attempt.
  const latest = records.get(node);
  const record = latest?.before ?? latest;
  if (record?.status === 'failed')
    return {
      verdict: 'bad',
      says: `the last fencing of ${node} failed${record.reason === undefined ? '' : ` (${record.reason})`}`,
      remedy: `repair the device; the test reboots the node, so wait until its guests are protected: pcs stonith fence ${node}`,
    };
  const known = devices.flatMap((id) => settings.devices.get(id) ?? []);
  // A device that is not a resource, such as the SBD watchdog, does not need to be started.
  const runs = devices.filter(
    (id) => !settings.devices.has(id) || status.instances.some((one) => one.resource === id && !one.failed),
  );
  if (runs.length === 0)
    return {
      verdict: 'bad',
      says: `every fencing device for ${node} has failed or is stopped: ${and(devices)}`,
      remedy: `find the cause with pcs stonith status, then run: pcs stonith cleanup ${devices[0] ?? ''}`,
    };
  if (known.length === devices.length && known.every(({ agent }) => OWN_POWER.test(agent)))
    return {
      verdict: 'weak',
      says: `only its own management controller (${and(new Set(known.map(({ agent }) => agent)))}) can fence ${node}. If ${node} loses power, fencing fails and its guests stay down until an administrator confirms that it is off`,
      remedy: `add a device with independent power, such as a switched PDU or SBD: pcs stonith level add 1 ${node} ${devices[0] ?? ''}; pcs stonith level add 2 ${node} DEVICE`,
    };
  return { verdict: 'good', says: `${and(devices)} can fence ${node}` };
}
