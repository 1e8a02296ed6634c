import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import type { PortStatus } from '../../engine/messages.js';
import { findFirewallBlocks, type FirewallBlock, type Nic } from '../../host/forwarding/probe.js';
import { LEAD_MS, sharedFirewallBlocks } from '../../host/forwarding/shared-probe.js';
import type { SharedResult } from '../../host/shared-result.js';
import { readSpec } from '../../state/launch.js';

interface Finding {
  readonly block: FirewallBlock | undefined;
  readonly changed_at: number;
  readonly changes: number;
}

/** Presents a port whose frames the host's firewall drops as one without an uplink. */
export class FirewallWatch {
  readonly #paths: ResourcePaths;
  /** In the order of the ports. */
  #findings: readonly Finding[] = [];
  #due = 0;
  /** When the last check began, if this VM has run it. */
  #own_ms: number | undefined;

  constructor(paths: ResourcePaths) {
    this.#paths = paths;
  }

  /** Uses the result of the last check, and starts the next one if it is due. */
  apply(ports: readonly PortStatus[]): PortStatus[] {
    if (ports.length > 0 && monotonic() >= this.#due) void this.#check();
    return ports.map((port, at) => {
      const { block, changed_at = -Infinity, changes = 0 } = this.#findings[at] ?? {};
      const isBlocked = block !== undefined && (port.state === 'up' || port.state === 'partial');
      return {
        ...port,
        ...(isBlocked && {
          state: 'isolated',
          reason: `the firewall chain ${block.chain} drops the frames on ${block.bridge}; to accept them, run: ${block.remedy}`,
        }),
        unchanged_ms: Math.min(port.unchanged_ms, monotonic() - changed_at),
        changes: port.changes + changes,
      };
    });
  }

  async #check(): Promise<void> {
    this.#due = Infinity;
    const spec = await readSpec(this.#paths).catch(() => undefined);
    const { began_ms = monotonic(), value } = (spec && (await this.#probe(spec.machine.interfaces))) ?? {};
    if (value)
      this.#findings = value.map((found, at) => {
        const block = found?.is_certain ? found : undefined;
        const last = this.#findings[at] ?? { block: undefined, changed_at: -Infinity, changes: 0 };
        const isChanged = (block === undefined) !== (last.block === undefined);
        return isChanged ? { block, changed_at: monotonic(), changes: last.changes + 1 } : { ...last, block };
      });
    // A shared result must not lengthen the time between two checks of the rules.
    const lead_ms = began_ms === this.#own_ms ? LEAD_MS : 0;
    this.#due = Math.max(began_ms + limits.firewall_check_ms - lead_ms, monotonic() + limits.tick_ms);
  }

  /** A new block must show twice, because a reload of the firewall can drop frames for a moment. */
  async #probe(interfaces: readonly Nic[]): Promise<SharedResult<(FirewallBlock | undefined)[]>> {
    const found = await sharedFirewallBlocks(dirname(this.#paths.run_dir), interfaces, this.#own_ms);
    this.#own_ms = found.is_shared ? undefined : found.began_ms;
    if (!found.value.some((block, at) => block?.is_certain === true && !this.#findings[at]?.block))
      return found;
    await sleep(limits.cluster_tool_ms);
    return { began_ms: monotonic(), value: await findFirewallBlocks(interfaces, ['ip']) };
  }
}
