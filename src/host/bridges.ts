import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';

/** Some versions of iproute2 print an empty object for each link that the filter excludes. */
const links = v.array(v.object({ ifname: v.optional(v.string()) }));

/**
 * The Linux bridges in the caller's network namespace. /sys/class/net may show another namespace.
 *
 * @throws AgentError missing-requirement if `ip` fails.
 */
export async function listBridges(): Promise<string[]> {
  try {
    const { stdout } = await execa('ip', ['-json', 'link', 'show', 'type', 'bridge'], {
      timeout: limits.host_probe_ms,
      maxBuffer: limits.host_probe_bytes,
    });
    return v.parse(links, JSON.parse(stdout)).flatMap(({ ifname }) => ifname ?? []);
  } catch (error) {
    throw new AgentError(
      'missing-requirement',
      `failed to list bridges with ip (${systemCodeOf(error) ?? quote(messageOf(error))}): install iproute2`,
      { cause: error },
    );
  }
}
