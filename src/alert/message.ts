// The text of a message. Pure.
import { printable } from '../common/printable.js';
import { formatTimestamp } from '../common/timestamp.js';
import { detailsOf, kindOf } from '../history/describe.js';
import type { HistoryEvent } from '../history/events.js';
import { timelineOf } from '../history/timeline.js';
import type { VmOverview } from '../monitoring/overview.js';
import { summarize } from '../monitoring/summary.js';
import type { Notice } from './decide.js';

const LISTED_EVENTS = 10;

type Vm = Pick<VmOverview, 'resource' | 'protection'>;

/** No field has control characters, except for the line breaks of the body. */
export interface Message {
  readonly kind: Notice['kind'];
  readonly resource: string;
  readonly subject: string;
  readonly body: string;
}

export function messageOfNotice(notice: Notice, vm: Vm, now_ms: number): Message {
  const { resource, protection } = vm;
  const headline = printable(`${resource} ${whatHappened(notice, vm)}`);
  // The end of a period reaches the history after the status.
  const end_ms = protection.protected ? (protection.since_ms ?? now_ms) : undefined;
  const events = timelineOf(notice.events)
    .slice(-LISTED_EVENTS)
    .map((event) => (event.kind === 'unprotected' ? { ...event, end_ms: event.end_ms ?? end_ms } : event));
  const paragraphs = [
    `${headline}.`,
    events.map(lineOf).join('\n'),
    `The status at ${formatTimestamp(now_ms)}:\n${summarize(vm)}`,
  ];
  const body = `${paragraphs.filter(Boolean).join('\n\n')}\n`;
  return { kind: notice.kind, resource, subject: `Kemari: ${headline}`, body };
}

function whatHappened({ kind, events }: Notice, { protection }: Vm): string {
  if (kind === 'protected') return 'is protected again';
  if (protection.primary === null) return protection.state === 'down' ? 'is down' : 'may be down';
  const boot = events.findLast((event) => event.kind === 'cold-boot');
  if (boot) return `had a cold boot on ${boot.node}`;
  const failover = events.findLast((event) => event.kind === 'failover');
  return failover ? `failed over to ${failover.node}` : 'lost its protection';
}

function lineOf(event: HistoryEvent): string {
  return printable(`${formatTimestamp(event.time_ms)}  ${kindOf(event)} ${detailsOf(event)}`);
}
