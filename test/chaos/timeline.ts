// Merges the injected events and all node logs into a timeline for failure analysis.
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { CLOCK_SET, type Lab } from '../lab/lab.js';
import type { PowerEvent } from '../lab/power/client.js';
import { PROJECT } from '../lab/project.js';

interface Entry {
  readonly at_ms: number;
  readonly line: string;
}

/** Keeps a file name within the limit of 255 bytes. */
const NAME_CHARACTERS_MAX = 200;
const KEMARI_LOGS = '/var/log/kemari';
const CLUSTER_LOGS = ['/var/log/pacemaker/pacemaker.log', '/var/log/corosync/corosync.log'];

/** Writes the title, the error and the timeline from `since_ms` to a file, and returns its path. */
export async function writeStory(lab: Lab, title: string, since_ms: number, error: unknown): Promise<string> {
  const folder = join(PROJECT, 'cache', 'chaos');
  const file = join(folder, `${title.replaceAll(/\W+/g, '-').slice(0, NAME_CHARACTERS_MAX)}.log`);
  await mkdir(folder, { recursive: true });
  const all = `full node logs: ${join(lab.run, 'logs')}`;
  await writeFile(
    file,
    `${[title, ...messagesOf(error), all, '', ...(await timeline(lab, since_ms))].join('\n')}\n`,
  );
  return file;
}

/** Returns the messages of an error and its causes. Vitest passes errors as plain objects. */
function messagesOf(error: unknown): readonly string[] {
  if (typeof error !== 'object' || error === null || !('message' in error)) return [];
  return [String(error.message), ...messagesOf('cause' in error ? error.cause : undefined)];
}

/** Returns the entries from `since_ms`, including those of powered-off nodes. */
async function timeline(lab: Lab, since_ms: number): Promise<readonly string[]> {
  const events = await lab.events();
  const entries = await Promise.all(
    lab.machines.map((node) => logged(lab, node, clocksOf(node, events), since_ms)),
  );
  const done = events.map(({ time_ms, event, node }) => ({ at_ms: time_ms, line: `${node} === ${event}` }));
  return [...entries.flat(), ...done]
    .filter(({ at_ms }) => at_ms >= since_ms)
    .sort((one, other) => one.at_ms - other.at_ms)
    .map(({ at_ms, line }) => `${new Date(at_ms).toISOString().slice(11, 23)} ${line}`);
}

async function logged(
  lab: Lab,
  node: string,
  clocks: readonly Clock[],
  since_ms: number,
): Promise<readonly Entry[]> {
  const kemari = await readdir(lab.onDisk(node, KEMARI_LOGS)).catch(() => []);
  const logs = kemari.filter((name) => name.endsWith('.log')).map((name) => join(KEMARI_LOGS, name));
  const entries = [...logs, ...CLUSTER_LOGS].map(async (path) => {
    const text = await readFile(lab.onDisk(node, path), 'utf8').catch(() => '');
    let latest_ms = 0;
    return text.split('\n').map((line) => {
      const [logged_ms, words] = line.startsWith('{') ? jsonEntry(path, line) : clusterEntry(line, since_ms);
      const at_ms = timeOf(logged_ms, clocks, latest_ms);
      latest_ms = Math.max(latest_ms, at_ms);
      return { at_ms, line: `${node} ${words}` };
    });
  });
  return (await Promise.all(entries)).flat();
}

/** The tolerance for out-of-order lines, because several processes write to one log. */
const DISORDER_MS = 1000;

/** A host's clock offset, effective from `from_ms`. */
interface Clock {
  readonly from_ms: number;
  readonly offset_ms: number;
}

/** Returns a node's clock offsets. A boot resets the offset to 0. */
function clocksOf(node: string, events: readonly PowerEvent[]): readonly Clock[] {
  const set = events.filter(
    (one) => one.node === node && (one.event === 'on' || one.event.startsWith(CLOCK_SET)),
  );
  const clocks = set.map(({ time_ms, event }) => ({
    from_ms: time_ms,
    offset_ms: event === 'on' ? 0 : Number(event.slice(CLOCK_SET.length)) * 1000,
  }));
  return [{ from_ms: 0, offset_ms: 0 }, ...clocks];
}

/** Converts a node's log timestamp to real time. `latest_ms` is the real time of the preceding line. */
function timeOf(logged_ms: number, clocks: readonly Clock[], latest_ms: number): number {
  const clock = clocks.find(({ from_ms, offset_ms }, index) => {
    const at_ms = logged_ms - offset_ms;
    const isLater = at_ms >= Math.max(from_ms, latest_ms - DISORDER_MS);
    return isLater && at_ms < (clocks[index + 1]?.from_ms ?? Infinity);
  });
  return logged_ms - (clock?.offset_ms ?? 0);
}

/** Fields omitted from the details of an entry. */
const KNOWN = ['time', 'timestamp', 'level', 'msg', 'message', 'resource', 'pid'];

/** Parses a Kemari log line. The file name identifies the component. */
function jsonEntry(path: string, line: string): readonly [number, string] {
  try {
    const fields = JSON.parse(line) as Readonly<Record<string, unknown>>;
    const { time, timestamp, msg, message } = fields;
    const at_ms = typeof time === 'number' ? time : Date.parse(String(timestamp));
    const more = Object.fromEntries(Object.entries(fields).filter(([name]) => !KNOWN.includes(name)));
    return [at_ms, `${basename(path, '.log')}: ${String(msg ?? message)} ${JSON.stringify(more)}`];
  } catch {
    return [0, ''];
  }
}

const CLUSTER_LINES = [
  // Dec 18 05:52:29.123 n1 pacemaker-controld  [123] (function) notice: text
  /^(\w+ +\d+ [\d:.]+) \S+ (\S+) *\[\d+\] \([^)]*\)\s+((?:notice|warning|error|crit)\S*:?.*)$/,
  // Dec 18 05:52:29.123 [123] n1 corosync notice  [TOTEM ] text
  /^(\w+ +\d+ [\d:.]+) \[\d+\] \S+ (corosync) +((?:notice|warning|error|alert|crit)\b.*)$/,
];

/** Parses a Pacemaker or Corosync line of severity notice or higher. Timestamps are local time without a year. */
function clusterEntry(line: string, since_ms: number): readonly [number, string] {
  const [, at = '', daemon = '', text = ''] =
    CLUSTER_LINES.map((pattern) => pattern.exec(line)).find((found) => found !== null) ?? [];
  const at_ms = Date.parse(`${new Date(since_ms).getFullYear()} ${at}`);
  return Number.isNaN(at_ms) ? [0, ''] : [at_ms, `${daemon}: ${text}`];
}
