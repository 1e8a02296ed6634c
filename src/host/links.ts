// Probes the network devices and tools that the ports of a VM need.
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { installCommand } from './install-hint.js';

const links = v.array(
  v.object({
    ifname: v.string(),
    linkinfo: v.optional(
      v.object({ info_data: v.optional(v.object({ vlan_filtering: v.optional(v.number()) })) }),
    ),
  }),
);

export interface Link {
  readonly name: string;
  readonly filters_vlans: boolean;
}

/** The message of a failed command ends with the tool's own words. */
function lastLine(error: unknown): string {
  return quote(messageOf(error).split('\n').at(-1) ?? '');
}

async function probe(program: string, args: readonly string[], remedy: string): Promise<string> {
  try {
    return (await execa(program, args, { timeout: limits.host_probe_ms, maxBuffer: limits.host_probe_bytes }))
      .stdout;
  } catch (error) {
    const cause = systemCodeOf(error) ?? lastLine(error);
    throw new AgentError('missing-requirement', `failed to run ${program} (${cause}): ${remedy}`, {
      cause: error,
    });
  }
}

/** The interfaces in the caller's network namespace. @throws AgentError missing-requirement */
export async function listLinks(): Promise<Link[]> {
  const text = await probe('ip', ['-json', '-details', 'link', 'show'], 'install iproute2');
  return v.parse(links, JSON.parse(text)).map(({ ifname, linkinfo }) => ({
    name: ifname,
    filters_vlans: linkinfo?.info_data?.vlan_filtering === 1,
  }));
}

/** @throws AgentError missing-requirement */
export async function listOpenvswitchBridges(): Promise<string[]> {
  const remedy = `install Open vSwitch (${installCommand('openvswitch')}) and start it`;
  return (await probe('ovs-vsctl', ['--timeout=5', 'list-br'], remedy)).split('\n');
}

/** @throws AgentError missing-requirement */
export async function checkNftables(): Promise<void> {
  await probe('nft', ['--version'], `run ${installCommand('nftables')}`);
}
