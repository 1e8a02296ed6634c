// Chooses knet's ping timers. Corosync derives them from the token, but knet's heartbeat thread runs only every 200 ms.
// With a short token, knet loses healthy links, or rejects the timers and never brings a link up. Pure.
import type { Advice, Change, CommandLine } from './change.js';

type Cmap = ReadonlyMap<string, string>;

const TICK_MS = 200;
/** From this token on, the derived timers work. */
const DERIVED_FROM_TOKEN_MS = 1000;
/** knet leaves a failed link at the second tick after its last reply. */
const SEVERAL_LINKS = { interval: 200, timeout: 380 };
/** Corosync's defaults. Without another link, an early timeout gains nothing. */
const ONE_LINK = { interval: 750, timeout: 1500 };

const CONF = '/etc/corosync/corosync.conf';
const SYNC: CommandLine = ['pcs', 'cluster', 'sync'];
export const RELOAD: CommandLine = ['corosync-cfgtool', '-R'];

export function linksOf(cmap: Cmap): string[] {
  return [...cmap.keys()].flatMap((key) => /^nodelist\.node\.0\.ring(\d)_addr$/.exec(key)?.[1] ?? []);
}

function timeoutOf(cmap: Cmap, link: string): number {
  return Number(cmap.get(`totem.interface.${link}.knet_ping_timeout`) ?? 0);
}

function hasExplicitTimers(cmap: Cmap): boolean {
  return [...cmap.keys()].some((key) => /^totem\.interface\.\d\.knet_ping_(?:interval|timeout)$/.test(key));
}

function manualSteps({ interval, timeout }: typeof ONE_LINK): string {
  return `in ${CONF} on every node, give each link an interface section with knet_ping_interval: ${interval} and knet_ping_timeout: ${timeout}; then run this on one node: ${RELOAD.join(' ')}`;
}

/** Finds explicit ping timers that do not fit the new token. */
export function pingObstacle(cmap: Cmap, token_ms: number, consensus_ms: number): Advice | undefined {
  const links = linksOf(cmap);
  if (!hasExplicitTimers(cmap)) return undefined;
  const unfit = links.find((link) =>
    timeoutOf(cmap, link) === 0
      ? token_ms < DERIVED_FROM_TOKEN_MS
      : links.length > 1 && timeoutOf(cmap, link) + TICK_MS >= token_ms + consensus_ms,
  );
  if (unfit === undefined) return undefined;
  return {
    reason: `the ping timers of link ${unfit} do not fit a token of ${token_ms} ms, so a healthy node could be fenced`,
    next_step: manualSteps(links.length > 1 ? SEVERAL_LINKS : ONE_LINK),
  };
}

/** The change that must precede a short token. pcs refuses to change a link of a running cluster. */
export function pingTimerChanges(cmap: Cmap, token_ms: number): Change[] {
  const isKnet = (cmap.get('totem.transport') ?? 'knet') === 'knet';
  if (!isKnet || token_ms >= DERIVED_FROM_TOKEN_MS || hasExplicitTimers(cmap)) return [];
  const links = linksOf(cmap);
  const timers = links.length > 1 ? SEVERAL_LINKS : ONE_LINK;
  const pairs = Object.entries(timers).map(([name, ms]) => [`knet_ping_${name}`, ms] as const);
  // Corosync and pcs merge several sections of one link.
  const lines = links.flatMap((link) => [
    '    interface {',
    ...[['linknumber', link], ...pairs].map((pair) => `        ${pair.join(': ')}`),
    '    }',
  ]);
  return [
    {
      id: 'ping-timers',
      summary: `Set knet's ping interval to ${timers.interval} ms and its ping timeout to ${timers.timeout} ms`,
      benefit: 'The links work with the short token.',
      risk: links.length > 1 ? 'knet changes to another link after one lost ping.' : 'None.',
      other_resources: 'None.',
      commands: [
        ['sed', '-i', String.raw`s/^\s*totem\s*{.*/&\n${lines.join(String.raw`\n`)}/`, CONF],
        SYNC,
        RELOAD,
      ],
      undo: [['sed', '-i', '-E', String.raw`/^\s*knet_ping_(interval|timeout)\s*:/d`, CONF], SYNC, RELOAD],
      without_pcsd: manualSteps(timers),
      expected: Object.fromEntries(
        links.flatMap((link) =>
          pairs.map(([name, ms]) => [`runtime.config.totem.interface.${link}.${name}`, ms]),
        ),
      ),
    },
  ];
}
