// Turns the engine's results into the report of `kemari selftest`. Pure.
import * as v from 'valibot';
import { printable } from '../common/printable.js';
import { CHECKS, type CheckId, type Fault } from './checks.js';

const IDS = Object.keys(CHECKS) as CheckId[];
const RESULTS = ['passed', 'warning', 'failed', 'skipped'] as const;
const text = v.nullable(v.string());
const quantiles = v.nullable(v.object({ p50: v.number(), p99: v.number(), max: v.number() }));

const results = v.object({
  /** Null if the requested tracker is not available. */
  selection: v.nullable(
    v.object({ accel: v.string(), accel_reason: text, tracker: v.string(), tracker_reason: text }),
  ),
  checks: v.record(v.picklist(IDS), v.object({ result: v.picklist(RESULTS), detail: text })),
  figures: v.object({
    pause_us: quantiles,
    floor_us: quantiles,
    reply_us: quantiles,
    unprotected_reply_us: quantiles,
  }),
});
export type Results = v.InferOutput<typeof results>;

/** The measurement of `--pause`. Its guest can get another tracker than the small guest of the checks. */
export const scatteredWrites = v.object({
  memory_mib: v.number(),
  vcpus: v.number(),
  tracker: v.string(),
  tracker_reason: text,
  pages_per_s: v.number(),
  pause_us: quantiles.wrapped,
  reply_us: quantiles.wrapped,
});
export type ScatteredWrites = v.InferOutput<typeof scatteredWrites>;

export function parseResults(json: string): Results {
  return v.parse(results, JSON.parse(json));
}

/** What was tested. Nothing here identifies the host or a VM. */
export interface Subject {
  readonly kemari: string;
  readonly kernel: string;
  readonly host_cpu: string;
  readonly emulator: string;
  readonly qemu: string;
  readonly machine: string;
  readonly cpu: string;
  readonly injected: Fault | null;
}

export interface CheckReport {
  readonly id: CheckId;
  readonly title: string;
  /** A warning does not fail the test. */
  readonly result: (typeof RESULTS)[number];
  readonly detail: string | null;
  readonly remedy?: string;
}

/** The output of `--json`. */
export interface Report extends Subject, Partial<NonNullable<Results['selection']>> {
  readonly result: 'passed' | 'failed';
  readonly seconds: number;
  readonly checks: readonly CheckReport[];
  readonly figures: Results['figures'];
  readonly scattered_writes?: ScatteredWrites;
}

/** Fails a test that fell back to emulation although KVM has passed on this host, as after a bad update. */
export function requireKvm(results: Results): Results {
  const { selection, checks } = results;
  if (selection?.accel !== 'tcg') return results;
  const detail = `KVM has passed on this host, but is now unavailable: ${selection.accel_reason ?? ''}`;
  return { ...results, checks: { ...checks, start: { result: 'failed', detail } } };
}

export function reportOf(subject: Subject, { selection, checks, figures }: Results, seconds: number): Report {
  const isPassed = IDS.every((id) => checks[id] !== undefined && checks[id].result !== 'failed');
  const listed = IDS.map((id): CheckReport => {
    const { title, remedy } = CHECKS[id];
    const { result, detail } = checks[id] ?? { result: 'skipped', detail: 'not reached' };
    return { id, title, result, detail, ...((result === 'failed' || result === 'warning') && { remedy }) };
  });
  return {
    result: isPassed ? 'passed' : 'failed',
    seconds,
    ...subject,
    ...selection,
    checks: listed,
    figures,
  };
}

const MARK = { passed: 'ok  ', warning: 'WARN', failed: 'FAIL', skipped: 'skip' } as const;

type Quantiles = Results['figures']['pause_us'];

function duration({ p50, p99 }: NonNullable<Quantiles>): string {
  const ms = (us: number): string => `${(us / 1000).toFixed(2)} ms`;
  return `${ms(p50)} (99%: ${ms(p99)})`;
}

function comparison(value: Quantiles, base: Quantiles, name: string): string | undefined {
  return value && base ? `${duration(value)}; ${name} ${duration(base)}` : undefined;
}

function withReason(name: string | undefined, reason: string | null | undefined): string | undefined {
  return name && (reason ? `${name} (${reason})` : name);
}

function table(rows: Record<string, string | null | undefined>): string[] {
  return Object.entries(rows).flatMap(([name, value]) => (value ? [`${name.padEnd(12)} ${value}`] : []));
}

function describeScatteredWrites(measured: ScatteredWrites): string[] {
  const { memory_mib, vcpus, pages_per_s } = measured;
  return [
    `A guest with ${memory_mib} MiB and ${vcpus} vCPUs wrote ${pages_per_s} scattered pages per second:`,
    ...table({
      tracker: withReason(measured.tracker, measured.tracker_reason),
      pause: duration(measured.pause_us),
      reply: duration(measured.reply_us),
    }),
    '',
  ];
}

export function describeReport(report: Report): string {
  const { checks, figures } = report;
  const rows = {
    kernel: report.kernel,
    QEMU: `${report.emulator} ${report.qemu}`,
    machine: `${report.machine}, CPU ${report.cpu}`,
    accelerator: withReason(report.accel, report.accel_reason),
    tracker: withReason(report.tracker, report.tracker_reason),
    pause: comparison(figures.pause_us, figures.floor_us, 'floor'),
    reply: comparison(figures.reply_us, figures.unprotected_reply_us, 'unprotected'),
    injected: report.injected,
  };
  const count = (wanted: CheckReport['result']) => checks.filter(({ result }) => result === wanted).length;
  const counts = (['passed', 'failed', 'skipped'] as const).map((wanted) => `${count(wanted)} ${wanted}`);
  if (count('warning') > 0) counts.push(`${count('warning')} with a warning`);
  const lines = [
    ...checks.flatMap(({ id, title, result, detail, remedy }) => [
      `${MARK[result]}  ${id}: ${title}${detail === null ? '' : ` (${detail})`}`,
      ...(remedy === undefined ? [] : [`      do: ${remedy}`]),
    ]),
    '',
    ...table(rows),
    '',
    ...(report.scattered_writes ? describeScatteredWrites(report.scattered_writes) : []),
    `The selftest ${report.result} in ${report.seconds} s: ${counts.join(', ')}.`,
  ];
  return `${lines.map(printable).join('\n')}\n`;
}
