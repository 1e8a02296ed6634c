import { WATCHDOG_DEVICE, type FencingDevice } from '../pacemaker/fencing-settings.js';
import type { ClusterSettings } from './settings.js';
import { and, fencersElsewhere, fencersOf, type DoctorEvidence, type Finding } from './finding.js';

/** Management controllers that share the power supply of their host. */
const OWN_POWER =
  /^(?:fence_(?:ipmilan|ipmilanplus|idrac|drac\w*|ilo\w*|imm|redfish|rsa|rsb|cisco_ucs_imc)|external\/ipmi)$/;

/** The fencer allows 1.2 times a device's timeout. With this factor, the watchdog fits in even after a hung agent. */
const REBOOT_TIMEOUT_PER_WAIT = 6;

export function sharesPower({ agent }: FencingDevice): boolean {
  return OWN_POWER.test(agent);
}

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
      // The fencer lists the watchdog only for its own node, even if no level names it.
      const isOther = (id: string): boolean => id !== WATCHDOG_DEVICE;
      const others = fencersOf(evidence, node).filter(isOther);
      const devices = evidence.settings.watchdog_targets.has(node) ? [...others, WATCHDOG_DEVICE] : others;
      if (devices.length === 0 && fencersElsewhere(evidence).some(isOther)) return [];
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
  // The watchdog, and a device that is not a resource, do not need to be started.
  const runs = devices.filter(
    (id) =>
      id === WATCHDOG_DEVICE ||
      !settings.devices.has(id) ||
      status.instances.some((one) => one.resource === id && !one.failed),
  );
  if (runs.length === 0)
    return {
      verdict: 'bad',
      says: `every fencing device for ${node} has failed or is stopped: ${and(devices)}`,
      remedy: `find the cause with pcs stonith status, then run: pcs stonith cleanup ${devices[0] ?? ''}`,
    };
  if (known.length === devices.length && known.every(sharesPower))
    return {
      verdict: 'weak',
      says: `only its own management controller (${and(new Set(known.map(({ agent }) => agent)))}) can fence ${node}. If ${node} loses power, fencing fails and its guests stay down until an administrator confirms that it is off`,
      remedy: secondLevelRemedy(node, devices[0] ?? '', settings),
    };
  return { verdict: 'good', says: `${and(devices)} can fence ${node}` };
}

function secondLevelRemedy(
  node: string,
  first: string,
  { diskless, devices, timeouts }: ClusterSettings,
): string {
  if (!diskless)
    return `set up SBD as in docs/sbd.md, or add a device with independent power, such as a switched PDU: pcs stonith level add 1 ${node} ${first}; pcs stonith level add 2 ${node} DEVICE`;
  const watchdog = devices.get(WATCHDOG_DEVICE);
  if (watchdog?.hosts?.has(node) === false)
    return `let the watchdog fence all nodes: pcs stonith update ${WATCHDOG_DEVICE} pcmk_host_list=`;
  const create = watchdog ? '' : `pcs stonith create ${WATCHDOG_DEVICE} fence_watchdog; `;
  // Only the target registers the watchdog, so the first level's timeout limits the whole fencing (get_op_total_timeout).
  const wait_ms = timeouts.wait_ms === 'auto' ? timeouts.limit_ms : timeouts.wait_ms;
  const update = `pcs stonith update ${first} pcmk_reboot_timeout=${Math.ceil((REBOOT_TIMEOUT_PER_WAIT * wait_ms) / 1000)}`;
  return `make the watchdog the last level: ${update}; ${create}pcs stonith level add 2 ${node} ${WATCHDOG_DEVICE}`;
}
