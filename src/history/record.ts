// Stores the events of a VM in history.json, and exchanges them between the nodes in a private node attribute.
//
// While an instance runs, only its supervisor writes the two. No decision about the guest reads them.
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { deflateSync, inflateSync } from 'node:zlib';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { writeDurably } from '../common/durable-file.js';
import { limits } from '../common/limits.js';
import { attributeName } from '../common/node-attributes.js';
import { isValidResourceName, stateRoot, type Environment, type ResourcePaths } from '../common/paths.js';
import { queryAttributes, setPrivateAttribute } from '../pacemaker/tools.js';
import { EVENTS_PER_KIND, historyEvent, mergeEvents, type HistoryEvent } from './events.js';

/** A full record usually needs half of this. The attribute manager sends all values to each node that joins. */
const ATTRIBUTE_CHARACTERS = 16_384;
const RECORD_BYTES = 1024 * 1024;

type Paths = Pick<ResourcePaths, 'resource' | 'state_dir'>;

/** A later release may add kinds of events, so an unknown event does not discard the others. */
const record = v.pipe(
  v.string(),
  v.maxLength(RECORD_BYTES),
  v.parseJson(),
  v.object({ version: v.literal(1), events: v.array(v.fallback(v.nullable(historyEvent), null)) }),
);

function parse(text: string): HistoryEvent[] {
  const parsed = v.safeParse(record, text);
  return parsed.success ? parsed.output.events.filter((event) => event !== null) : [];
}

function format(events: readonly HistoryEvent[]): string {
  return `${JSON.stringify({ version: 1, events })}\n`;
}

/** Omits the oldest events of each kind until the value fits. */
export function toAttribute(events: readonly HistoryEvent[], perKind = EVENTS_PER_KIND): string {
  const value = deflateSync(format(mergeEvents([events], perKind))).toString('base64');
  return value.length <= ATTRIBUTE_CHARACTERS || perKind === 1 ? value : toAttribute(events, perKind - 1);
}

/** A damaged value has no events. */
export function fromAttribute(value: string): HistoryEvent[] {
  try {
    return parse(inflateSync(Buffer.from(value, 'base64'), { maxOutputLength: RECORD_BYTES }).toString());
  } catch {
    return [];
  }
}

const fileOf = ({ state_dir }: Paths): string => join(state_dir, 'history.json');

/** A missing, unreadable or damaged file has no events. Waits for as long as the disk hangs. */
export async function loadEvents(paths: Paths): Promise<HistoryEvent[]> {
  return parse(await readFile(fileOf(paths), 'utf8').catch(() => ''));
}

/** @throws the file system's error */
export function saveEvents(paths: Paths, events: readonly HistoryEvent[]): Promise<void> {
  return writeDurably(fileOf(paths), format(events), 0o600);
}

/** The events of all online nodes. A node that reaches no cluster has only its file. Never throws. */
export async function readHistory(paths: Paths): Promise<HistoryEvent[]> {
  const values = await queryAttributes(attributeName('history', paths.resource));
  if (values.size > 0) return mergeEvents([...new Set(values.values())].map(fromAttribute));
  const stored = bounded('reading history.json', loadEvents(paths), limits.disk_stuck_ms);
  return mergeEvents([await stored.catch(() => [])]);
}

/** The VMs that have a state directory on this node. */
export async function storedResources(env: Environment): Promise<string[]> {
  const entries = await readdir(stateRoot(env), { withFileTypes: true }).catch(() => []);
  return entries.flatMap((entry) => (entry.isDirectory() ? entry.name : [])).filter(isValidResourceName);
}

/** Publishes the file of a node without an instance. @throws AgentError if the cluster does not answer */
export async function publishStoredEvents(paths: Paths, node: string): Promise<void> {
  const events = await loadEvents(paths);
  if (events.length > 0)
    await setPrivateAttribute(attributeName('history', paths.resource), node, toAttribute(events));
}

/** Records an event on a node without an instance. @throws if the file or the attribute cannot be written */
export async function recordWhileStopped(paths: Paths, event: HistoryEvent): Promise<void> {
  await saveEvents(paths, mergeEvents([await loadEvents(paths), await readHistory(paths), [event]]));
  await publishStoredEvents(paths, event.node);
}
