// Reads the fencing configuration from the CIB of Pacemaker 2.1 and 3.0. Pure.
import { descendants, type Element } from '../common/xml.js';
import { isYes, namesOfNodes } from './cib.js';
import {
  enableFencingCommand,
  fencingPrefix,
  fencingPropertyValues,
  isUnfenced,
} from './fencing-properties.js';
import { levelsOf, nonPowerFenceAgent } from './power-fencing.js';
import { time } from './quantities.js';
import { pairsOf, primitives, type Primitive } from './resources.js';

/** The only id that Pacemaker accepts for fence_watchdog. It also lists its implicit device under this id. */
export const WATCHDOG_DEVICE = 'watchdog';

export interface FencingDevice {
  readonly id: string;
  /** `fence_ipmilan`. */
  readonly agent: string;
  readonly disabled: boolean;
  /** The configured targets. Undefined if the device discovers them. */
  readonly hosts: ReadonlySet<string> | undefined;
  /** pcmk_delay_base for a target node, in milliseconds. */
  readonly delayOf: (node: string) => number;
  /** pcmk_delay_max, the limit of the random delay. */
  readonly delay_max_ms: number;
}

export interface FencingTimeouts {
  /** Begins the names of both properties. */
  readonly prefix: 'stonith' | 'fencing';
  /** stonith-watchdog-timeout. A negative value makes Pacemaker calculate it. */
  readonly wait_ms: number | 'auto';
  /** stonith-timeout. */
  readonly limit_ms: number;
}

export interface FencingSettings {
  readonly fencing: boolean;
  /** The command that turns fencing on. */
  readonly enable_command: string;
  /** The agent of a fencing device that does not power its target off. */
  readonly non_power_agent: string | undefined;
  /** sbd runs on the DC. */
  readonly has_watchdog: boolean;
  readonly timeouts: FencingTimeouts;
  /** The cluster relies on watchdog-only SBD. */
  readonly diskless: boolean;
  /** fence-reaction resets a node that learns of its own fencing. */
  readonly resets_when_fenced: boolean;
  /** The nodes for which Pacemaker waits for the watchdog if no other device fences them. */
  readonly watchdog_targets: ReadonlySet<string>;
  readonly devices: ReadonlyMap<string, FencingDevice>;
}

const DEFAULT_LIMIT_MS = 60_000;

/** Accepts up to one day. */
const TIME = time(1, 0, 86_400_000_000);

/** Returns milliseconds, or 0 if the value is missing or invalid. */
export function timeOf(text: string | undefined): number {
  const parsed = TIME.parse((text ?? '').trim());
  return 'value' in parsed ? parsed.value / 1000 : 0;
}

export function readFencingSettings(cib: Element): FencingSettings {
  const [properties] = descendants(cib, 'crm_config');
  const values = properties ? pairsOf(properties) : new Map<string, string>();
  const [watchdog = '0'] = properties ? fencingPropertyValues(properties, 'watchdog-timeout') : [];
  const [limit] = properties ? fencingPropertyValues(properties, 'timeout') : [];
  const wait_ms = watchdog.trim().startsWith('-') ? 'auto' : timeOf(watchdog);
  const has_watchdog = isYes(values.get('have-watchdog'));
  const diskless = has_watchdog && wait_ms !== 0;
  const devices = new Map(
    primitives(cib)
      .filter(({ base }) => base.attributes.get('class') === 'stonith')
      .map((primitive) => [primitive.id, readDevice(primitive)]),
  );
  return {
    fencing: properties === undefined || !isUnfenced(properties),
    enable_command: enableFencingCommand(cib),
    non_power_agent: nonPowerFenceAgent(cib),
    has_watchdog,
    timeouts: { prefix: fencingPrefix(cib), wait_ms, limit_ms: timeOf(limit) || DEFAULT_LIMIT_MS },
    diskless,
    resets_when_fenced: (values.get('fencing-reaction') ?? values.get('fence-reaction')) === 'panic',
    watchdog_targets: new Set(
      diskless ? namesOfNodes(cib).filter((node) => reachesWatchdog(cib, devices, node)) : [],
    ),
    devices,
  };
}

/** With levels, the fencer turns to the watchdog only if a level names it (request_peer_fencing). */
function reachesWatchdog(cib: Element, devices: ReadonlyMap<string, FencingDevice>, node: string): boolean {
  const levels = levelsOf(cib, node);
  const isListed = devices.get(WATCHDOG_DEVICE)?.hosts?.has(node) ?? true;
  return isListed && (levels.length === 0 || levels.some((ids) => ids.includes(WATCHDOG_DEVICE)));
}

function wordsOf(text = ''): string[] {
  return text.split(/[;,\s]+/).filter((word) => word !== '');
}

/** Reads `n1:2;n2:5`. */
function byNode(text: string | undefined): Map<string, string> {
  const entries = wordsOf(text).map((entry) => /^([^:=]+)[:=](.+)$/.exec(entry));
  return new Map(entries.flatMap((entry) => (entry ? [[entry[1] ?? '', entry[2] ?? ''] as const] : [])));
}

function readDevice({ id, primitive, base: definition, parameters: values }: Primitive): FencingDevice {
  const base = values.get('pcmk_delay_base') ?? '';
  const delays = byNode(base);
  const hosts = [...wordsOf(values.get('pcmk_host_list')), ...byNode(values.get('pcmk_host_map')).keys()];
  const isStatic = (values.get('pcmk_host_check') ?? 'static-list') === 'static-list';
  return {
    id,
    agent: definition.attributes.get('type') ?? '',
    disabled: pairsOf(primitive, 'meta_attributes').get('target-role')?.toLowerCase() === 'stopped',
    hosts: isStatic && hosts.length > 0 ? new Set(hosts) : undefined,
    delayOf: (node) => timeOf(delays.get(node) ?? base),
    delay_max_ms: timeOf(values.get('pcmk_delay_max')),
  };
}
