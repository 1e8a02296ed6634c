// Collects the benchmark metrics and detail rows.
import type { BulkOutcome } from '../bulk/outcome.js';
import type { Outcome } from '../heavy/outcome.js';
import type { Collection } from '../large/collections.js';
import type { LargeOutcome } from '../large/outcome.js';
import type { MachineCost } from '../machines/table.js';
import { ratios, summarize, type Summary } from '../statistics.js';
import { checkpointRow, pauseRow, pausesOf, type CheckpointRow, type PauseRow } from './checkpoints.js';
import type { Window } from '../testbed/pair.js';
import type { Comparison } from '../versus/comparison.js';
import { FIELDS, FIELD_NAMES, measuresOf, type FieldName, type Figures } from './fields.js';

/** One row of the details table. */
export interface Row {
  readonly what: string;
  readonly unit: string;
  readonly plain?: Summary;
  /** The engine without a replica: it forwards all output without buffering. */
  readonly solo?: Summary;
  readonly guarded: Summary;
  /** The per-round protected/unprotected ratio, unless the label names another comparison. */
  readonly ratio?: Summary;
}

export class Results {
  readonly rows: Row[] = [];
  readonly pauses: PauseRow[] = [];
  readonly checkpoints: CheckpointRow[] = [];
  readonly comparisons: Comparison[] = [];
  readonly heavy: Outcome[] = [];
  readonly large: LargeOutcome[] = [];
  readonly collections: Collection[] = [];
  readonly bulk: BulkOutcome[] = [];
  readonly machines: MachineCost[] = [];
  /** The accelerator of the guests, once one has run. */
  accel: string | undefined;
  readonly #figures = new Map<FieldName, number>();
  readonly #reasons = new Map<FieldName, string>();

  figure(name: FieldName, value: number): void {
    if (Number.isFinite(value)) this.#figures.set(name, value);
    else this.#reasons.set(name, `the benchmark returned ${value}`);
  }

  /** Records why one metric is missing. */
  explain(name: FieldName, reason: string): void {
    this.#reasons.set(name, reason);
  }

  /** Records why a benchmark's metrics are missing. */
  missing(measure: string, reason: string): void {
    for (const field of FIELDS) {
      if (measuresOf(field).includes(measure) && !this.#figures.has(field.name))
        this.#reasons.set(field.name, reason);
    }
  }

  /** Records a workload's checkpoint statistics from one window per round. */
  load(
    what: string,
    windows: readonly Window[],
  ): { readonly pause: PauseRow; readonly checkpoint: CheckpointRow } {
    const pause = pauseRow(what, windows.map(pausesOf));
    const checkpoint = checkpointRow(what, windows);
    this.pauses.push(pause);
    this.checkpoints.push(checkpoint);
    return { pause, checkpoint };
  }

  /** Records values that have no reference. */
  record(what: string, unit: string, values: readonly number[]): Summary {
    const guarded = summarize(values);
    this.rows.push({ what, unit, guarded });
    return guarded;
  }

  /** Records `values` and their ratio to `others`. */
  over(what: string, unit: string, values: readonly number[], others: readonly number[]): void {
    this.rows.push({ what, unit, guarded: summarize(values), ratio: ratios(values, others) });
  }

  /** Records one workload on several guests and returns the protected/unprotected ratio. */
  compared(what: string, unit: string, values: ReadonlyMap<string, readonly number[]>): Summary {
    const [plain = [], guarded = [], solo] = [values.get('plain'), values.get('guarded'), values.get('solo')];
    const ratio = ratios(guarded, plain);
    this.rows.push({
      ...{ what, unit, ratio, plain: summarize(plain), guarded: summarize(guarded) },
      ...(solo === undefined ? {} : { solo: summarize(solo) }),
    });
    return ratio;
  }

  /** All metrics, with null for those not measured. */
  get figures(): Figures {
    return Object.fromEntries(
      FIELD_NAMES.map((name) => [name, rounded(this.#figures.get(name) ?? null)]),
    ) as Record<FieldName, number | null>;
  }

  /** Why each missing figure is missing. */
  get reasons(): Partial<Record<FieldName, string>> {
    const missing = FIELD_NAMES.filter((name) => !this.#figures.has(name));
    return Object.fromEntries(
      missing.map((name) => [name, this.#reasons.get(name) ?? 'not measured in this run']),
    );
  }
}

function rounded(value: number | null): number | null {
  return value === null ? null : Number(value.toPrecision(4));
}
