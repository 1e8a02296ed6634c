// npm run bench -- --outage: measures the gap after a power failure or a hang, before and after `kemari tune --apply`.
import type { Reporter } from '../../demo/reporter.js';
import type { LabOptions } from '../../lab/settings.js';
import type { Arguments } from '../arguments.js';
import { spin } from '../cluster/measure.js';
import { MANY_GUESTS, type Placement } from '../density/fleet.js';
import { Results } from '../report/results.js';
import type { Run } from '../run.js';
import { messagesOf } from '../runner.js';
import type { Settings } from '../settings.js';
import { OutageCluster, type GuestKind } from './cluster.js';
import type { Case } from './fields.js';
import { recordSeries, type Outage, type Series } from './figures.js';
import { cutPower, cutSyncLink, hangProcess, HUNG_PROCESSES, type HungProcess, type Round } from './round.js';
import { PARTS, selects, type Part } from './selection.js';

interface Layout {
  readonly name: string;
  readonly title: string;
  readonly options: LabOptions;
  /** The part that only this layout runs. */
  readonly last_part: Part;
}

const LAYOUTS: readonly Layout[] = [
  { name: 'outage-qdevice', title: 'two nodes', options: { qdevice: true }, last_part: 'outage-ten-vms' },
  { name: 'outage-three-nodes', title: 'three nodes', options: { nodes: 3 }, last_part: 'outage-fast' },
];
/** The parts that need a cluster of their own, because they have another guest. */
const OTHER_GUESTS = [
  { part: 'outage-large', kind: 'large', title: 'a large guest' },
  { part: 'outage-shared', kind: 'shared', title: 'a shared disk' },
] as const;
const LAYOUT_NAMES = LAYOUTS.map(({ name }) => name);

/** The names for `--only` and `--skip`. */
export const OUTAGE: readonly string[] = [...PARTS, ...LAYOUT_NAMES];

/** With these limits, the losses of a primary on Pacemaker 3.0 with small guests add up to 20. */
const ROUNDS_MAX_ON_3_0 = { outage_rounds: 6, outage_ten_vms_rounds: 2 };

export async function measureOutage(wanted: Arguments, reporter: Reporter): Promise<Run> {
  return new OutageRun(wanted, reporter).run();
}

class OutageRun {
  readonly #wanted: Arguments;
  readonly #settings: Settings;
  readonly #reporter: Reporter;
  readonly #results = new Results();
  readonly #failures: string[] = [];
  readonly #series: Series[] = [];
  readonly #afterSaturation: Outage[] = [];
  /** One value for each cluster. */
  readonly #busyExtra_s: number[] = [];
  readonly #hangRatios: number[] = [];
  readonly #untunedHangs_ms: number[] = [];

  constructor(wanted: Arguments, reporter: Reporter) {
    this.#wanted = wanted;
    this.#reporter = reporter;
    const isLimited = wanted.pacemaker === '3.0' && !wanted.quick;
    this.#settings = { ...wanted.settings, ...(isLimited ? ROUNDS_MAX_ON_3_0 : {}) };
  }

  async run(): Promise<Run> {
    const layouts = LAYOUTS.filter(({ name }) => selects(this.#wanted, name, LAYOUT_NAMES));
    for (const layout of layouts) {
      const parts = (
        [
          'outage-secondary',
          'outage-primary',
          'outage-busy',
          'outage-hang',
          'outage-sync-link',
          layout.last_part,
        ] as const
      ).filter((part) => selects(this.#wanted, part));
      await this.#attempt(layout.title, parts, () =>
        this.#on(layout, '', (cluster) => this.#compare(cluster, layout.title, parts)),
      );
      for (const { part, kind, title: guest } of OTHER_GUESTS.filter(({ part }) =>
        selects(this.#wanted, part),
      )) {
        const title = `${layout.title} with ${guest}`;
        await this.#attempt(title, [part], () =>
          this.#on(layout, `-${kind}`, (cluster) => this.#compare(cluster, title, [part]), kind),
        );
      }
    }
    if (layouts.length > 0 && selects(this.#wanted, 'outage-saturation'))
      await this.#attempt('CPU saturation', ['outage-saturation'], () => this.#saturate(layouts));
    recordSeries(this.#results, this.#series, this.#afterSaturation);
    if (this.#busyExtra_s.length > 0)
      this.#results.figure('outage_busy_extra_s', Math.max(...this.#busyExtra_s));
    if (this.#hangRatios.length > 0) {
      this.#results.figure('outage_hang_ratio', Math.max(...this.#hangRatios));
      this.#results.figure('outage_hang_untuned_s', Math.max(...this.#untunedHangs_ms) / 1000);
    }
    return { results: this.#results, failures: this.#failures };
  }

  async #attempt(title: string, parts: readonly Part[], work: () => Promise<void>): Promise<void> {
    if (parts.length === 0) return;
    this.#reporter.title(title);
    try {
      await work();
    } catch (error) {
      const reason = messagesOf(error);
      this.#reporter.say(reason);
      this.#failures.push(`${title}: ${reason}`);
      for (const part of parts) this.#results.missing(part, reason);
    }
  }

  #on(
    { name, options }: Layout,
    suffix: string,
    work: (cluster: OutageCluster) => Promise<void>,
    kind: GuestKind = 'small',
  ) {
    const { pacemaker } = this.#wanted;
    const debian = pacemaker === '3.0' ? 'trixie' : undefined;
    this.#reporter.say('starting a cluster with one guest');
    return OutageCluster.with(`${name}${suffix}-${pacemaker}`, { ...options, debian, kind }, work);
  }

  async #compare(cluster: OutageCluster, title: string, parts: readonly Part[]): Promise<void> {
    const settings = this.#settings;
    const before_ms: number[] = [];
    // These cases have baselines of their own.
    const needsBefore = parts.some((part) => part !== 'outage-busy' && part !== 'outage-hang');
    for (let index = 0; needsBefore && index < settings.outage_default_rounds; index += 1) {
      // Without a witness, both losses wait for the same detection and the same fencing.
      const round = await lose(cluster, index % 2 === 0 ? 'primary' : 'secondary');
      this.#reporter.say(`before ${index + 1}/${settings.outage_default_rounds}: ${round.summary}`);
      before_ms.push(round.gap_ms);
    }
    if (needsBefore) this.#results.record(`${title}, before: gap`, 'ms', before_ms);
    const [first] = await cluster.ready();
    this.#results.accel = (await first?.guest.engine(first.primary))?.accel;

    const measure = async (name: Case, count: number, round: (index: number) => Promise<Round>) => {
      const lost = name === 'secondary' ? name : 'primary';
      const predicted_ms = name === 'sync_link' ? undefined : await cluster.predicted_ms(lost);
      if (predicted_ms !== undefined)
        this.#reporter.say(`${name}: kemari tune predicts ${(predicted_ms / 1000).toFixed(2)} s`);
      const rounds: Round[] = [];
      this.#series.push({ case: name, cluster: title, before_ms, predicted_ms, rounds });
      while (rounds.length < count) {
        const result = await round(rounds.length);
        rounds.push(result);
        await this.#report(cluster, `${name} ${rounds.length}/${count}`, result);
      }
      return rounds;
    };
    const losePrimaries = async (name: Case) => {
      const count = settings.outage_rounds;
      const rounds = await measure(name, count, (index) => losePrimary(cluster, index, count));
      if (new Set(rounds.map(({ victim_was_dc }) => victim_was_dc)).size < 2)
        this.#failures.push(`${title}, ${name}: the rounds did not cover both the DC and another node`);
    };

    if (parts.includes('outage-hang')) await this.#hangUntuned(cluster, title);
    if (parts.includes('outage-secondary')) {
      await cluster.useWitness(true);
      await measure('secondary', settings.outage_default_rounds, () => lose(cluster, 'secondary'));
      await cluster.ready();
      // tune must find the witness itself.
      await cluster.useWitness(false);
    }
    if (parts.includes('outage-primary')) {
      await cluster.tune();
      await losePrimaries('primary');
    }
    if (parts.includes('outage-busy')) {
      await cluster.tune();
      await this.#compareBusy(cluster, title);
    }
    if (parts.includes('outage-hang')) {
      await cluster.tune();
      await this.#compareHangs(cluster, title, 'idle');
      await this.#compareHangs(cluster, title, 'busy');
    }
    if (parts.includes('outage-large')) {
      await cluster.tune();
      const count = Math.ceil(settings.outage_rounds / 2);
      await measure('large', count, (index) => losePrimary(cluster, index, count));
    }
    if (parts.includes('outage-shared')) {
      await cluster.tune('--failover-journal');
      const count = Math.ceil(settings.outage_rounds / 2);
      await measure('shared', count, (index) => losePrimary(cluster, index, count));
    }
    if (parts.includes('outage-sync-link')) {
      await cluster.tune();
      await measure('sync_link', Math.ceil(settings.outage_rounds / 2), (index) =>
        loseSyncLink(cluster, index),
      );
    }
    if (parts.includes('outage-fast')) {
      await cluster.tune('--token', '300');
      await losePrimaries('fast');
    }
    if (parts.includes('outage-ten-vms')) {
      await this.#reporter.wait(`boot ${MANY_GUESTS} guests`, cluster.growTo(MANY_GUESTS));
      await cluster.tune();
      await measure('ten_vms', settings.outage_ten_vms_rounds, (index) => loseManyPrimaries(cluster, index));
    }
  }

  /** Alternates between an idle and a busy Pacemaker. The figure is the worst busy gap minus the median idle one. */
  async #compareBusy(cluster: OutageCluster, title: string): Promise<void> {
    const count = Math.max(Math.ceil(this.#settings.outage_rounds / 2), 2);
    const gaps_ms = { idle: [] as number[], busy: [] as number[] };
    for (let index = 0; index < count; index += 1)
      for (const kind of ['idle', 'busy'] as const) {
        // A new DC does not know of the slow action, so only every third round loses the DC.
        const victim = await placePrimary(cluster, index % 3 === 1 ? 'on the DC' : 'elsewhere');
        const round = await cutPower(cluster, victim, kind === 'busy');
        gaps_ms[kind].push(round.gap_ms);
        await this.#report(cluster, `${kind} ${index + 1}/${count}`, round);
      }
    const idle = this.#results.record(`${title}, idle Pacemaker: gap`, 'ms', gaps_ms.idle);
    const busy = this.#results.record(`${title}, busy Pacemaker: gap`, 'ms', gaps_ms.busy);
    this.#busyExtra_s.push((busy.most - idle.median) / 1000);
  }

  /** Each process hangs once with an idle Pacemaker, and once with a busy one. */
  async #hangUntuned(cluster: OutageCluster, title: string): Promise<void> {
    const gaps_ms: number[] = [];
    for (const kind of ['idle', 'busy'] as const)
      for (const what of HUNG_PROCESSES) {
        const round = await hang(cluster, what, kind === 'busy');
        gaps_ms.push(round.gap_ms);
        await this.#report(cluster, `hang before tuning, ${kind}`, round);
      }
    this.#untunedHangs_ms.push(this.#results.record(`${title}, hang before tuning: gap`, 'ms', gaps_ms).most);
  }

  /** Alternates between a power failure of the primary and a hang of each process. Each ratio compares two medians. */
  async #compareHangs(cluster: OutageCluster, title: string, kind: 'idle' | 'busy'): Promise<void> {
    const count = Math.ceil(this.#settings.outage_rounds / 4);
    const gaps_ms = { power: [] as number[], engine: [] as number[], QEMU: [] as number[] };
    for (let index = 0; index < count; index += 1)
      for (const what of ['power', ...HUNG_PROCESSES] as const) {
        const round =
          what === 'power'
            ? await lose(cluster, 'primary', kind === 'busy')
            : await hang(cluster, what, kind === 'busy');
        gaps_ms[what].push(round.gap_ms);
        await this.#report(cluster, `${what}, ${kind} ${index + 1}/${count}`, round);
      }
    const medianOf = (what: keyof typeof gaps_ms, fault: string): number =>
      this.#results.record(`${title}, ${fault}, ${kind} Pacemaker: gap`, 'ms', gaps_ms[what]).median;
    const power_ms = medianOf('power', 'power failure');
    for (const what of HUNG_PROCESSES) this.#hangRatios.push(medianOf(what, `hung ${what}`) / power_ms);
  }

  /** Starts a tuned cluster of each layout. They share one period of saturation. */
  async #saturate(layouts: readonly Layout[], clusters: readonly OutageCluster[] = []): Promise<void> {
    const next = layouts[clusters.length];
    if (next)
      return this.#on(next, '-saturation', async (cluster) => {
        await cluster.tune();
        await cluster.ready();
        await this.#saturate(layouts, [...clusters, cluster]);
      });
    const before = await countIncidents(clusters);
    const { contention_ms } = this.#settings;
    const [{ lab }] = clusters as [OutageCluster];
    await this.#reporter.wait(`saturate the CPUs for ${contention_ms / 1000} s`, spin(lab, contention_ms));
    for (const cluster of clusters) await cluster.ready();
    const after = await countIncidents(clusters);
    this.#results.figure('outage_saturation_fencings', after.fencings - before.fencings);
    this.#results.figure('outage_saturation_resyncs', after.resyncs - before.resyncs);
    // The load average is still high, and Pacemaker's throttle follows it.
    for (const cluster of clusters) {
      const round = await lose(cluster, 'primary');
      this.#afterSaturation.push(round);
      await this.#report(cluster, 'after the saturation', round);
    }
  }

  async #report(cluster: OutageCluster, label: string, { summary, waited }: Round): Promise<void> {
    this.#reporter.say(`${label}: ${summary}`);
    if (!waited) return;
    await cluster.keepLogs();
    this.#reporter.say(`the logs are in ${cluster.logs}`);
  }
}

async function lose(cluster: OutageCluster, role: 'primary' | 'secondary', is_busy = false): Promise<Round> {
  const [placement] = await cluster.ready();
  return cutPower(cluster, placement?.[role] ?? '', is_busy);
}

async function hang(cluster: OutageCluster, what: HungProcess, is_busy: boolean): Promise<Round> {
  const [placement] = (await cluster.ready()) as [Placement];
  return hangProcess(cluster, placement, what, is_busy);
}

/** Moves the guest if that is needed, and returns its primary. With three nodes, the third may stay the DC. */
async function placePrimary(cluster: OutageCluster, where: 'on the DC' | 'elsewhere'): Promise<string> {
  const [placement] = (await cluster.ready()) as [Placement];
  const { dc } = await cluster.lab.status('n1');
  if (dc !== (where === 'on the DC' ? placement.secondary : placement.primary)) return placement.primary;
  await cluster.switchOver([placement]);
  await cluster.ready();
  return placement.secondary;
}

/** Alternates between the cables of the two nodes. */
async function loseSyncLink(cluster: OutageCluster, index: number): Promise<Round> {
  const [{ primary, secondary }] = (await cluster.ready()) as [Placement];
  return cutSyncLink(cluster, index % 2 === 0 ? primary : secondary, primary);
}

/** The survivor of a round usually becomes both the DC and the primary. Every third round first separates the two. */
async function losePrimary(cluster: OutageCluster, index: number, count: number): Promise<Round> {
  if (cluster.lab.nodes.length > 2 && (index === 0 || index === Math.ceil(count / 2))) {
    await cluster.ready();
    await cluster.limitInstances(index > 0);
  }
  return cutPower(cluster, await placePrimary(cluster, index % 3 === 1 ? 'elsewhere' : 'on the DC'));
}

/** An even round has half of the primaries on each node. It leaves them all on the victim of the next round. */
async function loseManyPrimaries(cluster: OutageCluster, index: number): Promise<Round> {
  if (index % 2 === 1) return lose(cluster, 'primary');
  const placements = await cluster.ready();
  const { dc } = await cluster.lab.status('n1');
  const [victim = ''] = cluster.lab.nodes.filter((node) => node !== dc);
  const [here, there] = [true, false].map((isHere) =>
    placements.filter(({ primary }) => (primary === victim) === isHere),
  );
  const half = placements.length / 2;
  await cluster.switchOver([...(here ?? []).slice(half), ...(there ?? []).slice(half)]);
  await cluster.ready();
  return cutPower(cluster, victim);
}

async function countIncidents(clusters: readonly OutageCluster[]) {
  const events = (await Promise.all(clusters.map(({ lab }) => lab.events()))).flat();
  const logs = await Promise.all(clusters.flatMap(({ guests }) => guests.map((one) => one.supervisorLogs())));
  return {
    fencings: events.filter(({ event }) => event === 'off').length,
    resyncs: logs.join('').split('"state":"syncing"').length - 1,
  };
}
