// Probes the network devices and tools that the ports of a VM need.
import * as v from 'valibot';
import { AgentError, quote } from '../common/error.js';
import { installCommand } from './install-hint.js';
import { runPiped } from './piped-tool.js';

const ipOutput = v.pipe(
  v.string(),
  v.parseJson(),
  v.array(
    v.object({
      /** Some versions of iproute2 print an empty object for each link that a filter excludes. */
      ifname: v.optional(v.string()),
      linkinfo: v.optional(
        v.object({ info_data: v.optional(v.object({ vlan_filtering: v.optional(v.number()) })) }),
      ),
    }),
  ),
);

export interface Link {
  readonly name: string;
  readonly filters_vlans: boolean;
}

/** Shows the caller's network namespace. /sys/class/net may show another one. */
async function show(...args: readonly string[]): Promise<Link[]> {
  const text = await runPiped('ip', ['-json', ...args], 'install iproute2');
  const { success, output } = v.safeParse(ipOutput, text);
  if (!success)
    throw new AgentError(
      'missing-requirement',
      `failed to parse the output of ip ("${quote(text)}"): update iproute2`,
    );
  return output.flatMap(({ ifname: name, linkinfo }) =>
    name === undefined ? [] : { name, filters_vlans: linkinfo?.info_data?.vlan_filtering === 1 },
  );
}

/** The names of the Linux bridges. @throws AgentError missing-requirement */
export async function listBridges(): Promise<string[]> {
  return (await show('link', 'show', 'type', 'bridge')).map(({ name }) => name);
}

/**
 * Asks for the details of bridges only, because some builds of ip crash on those of other devices.
 * @throws AgentError missing-requirement
 */
export async function listLinks(): Promise<Link[]> {
  const [all, bridges] = await Promise.all([
    show('link', 'show'),
    show('-details', 'link', 'show', 'type', 'bridge'),
  ]);
  return all.map((link) => bridges.find(({ name }) => name === link.name) ?? link);
}

/** @throws AgentError missing-requirement */
export async function listOpenvswitchBridges(): Promise<string[]> {
  const remedy = `install Open vSwitch (${installCommand('openvswitch')}) and start it`;
  return (await runPiped('ovs-vsctl', ['--timeout=5', 'list-br'], remedy)).split('\n');
}

/** @throws AgentError missing-requirement */
export async function checkNftables(): Promise<void> {
  await runPiped('nft', ['--version'], `run ${installCommand('nftables')}`);
}
