import { parseCmap } from '../pacemaker/corosync-links.js';
import { DEFAULT_TIMERS } from '../pacemaker/corosync-timers.js';

/** The Corosync settings that decide the outcome of a network partition. */
export interface CorosyncSettings {
  /** One of two nodes has quorum. */
  readonly two_node: boolean;
  /** After a cluster start, quorum requires that all nodes have joined once. */
  readonly wait_for_all: boolean;
  /** A quorum device is configured. */
  readonly qdevice: boolean;
  /** The addresses of each node, one per link. */
  readonly links: readonly (readonly string[])[];
  /** Time until a failed node is removed from the membership. */
  readonly detection_ms: number | undefined;
  /** The token or the quorum device's timeout is shorter than its default. */
  readonly has_short_timers: boolean;
}

/** Parses the output of `corosync-cmapctl`. */
export function readCorosync(output: string): CorosyncSettings {
  const map = parseCmap(output);
  const isOn = (...keys: readonly string[]) => keys.some((key) => map.get(key) === '1');
  const nodes = new Map<string, string[]>();
  for (const [key, value] of map) {
    const node = /^nodelist\.node\.(\d+)\.ring\d_addr$/.exec(key)?.[1];
    if (node !== undefined) nodes.set(node, [...(nodes.get(node) ?? []), value]);
  }
  const two_node = isOn('quorum.two_node');
  const times = ['token', 'consensus'].map((name) => Number(map.get(`runtime.config.totem.${name}`)));
  const detection_ms = times.reduce((sum, one) => sum + one, 0);
  return {
    two_node,
    // two_node enables wait_for_all by default.
    wait_for_all: isOn('quorum.wait_for_all') || (two_node && map.get('quorum.wait_for_all') !== '0'),
    qdevice: map.has('quorum.device.model'),
    links: [...nodes.values()],
    detection_ms: Number.isFinite(detection_ms) ? detection_ms : undefined,
    has_short_timers:
      Number(map.get('totem.token')) < DEFAULT_TIMERS.token_ms ||
      Number(map.get('quorum.device.timeout')) < DEFAULT_TIMERS.device_ms,
  };
}
