import { isDeepStrictEqual } from 'node:util';
import { attributeName } from '../../common/node-attributes.js';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { LogLevel } from '../../common/log-level.js';
import { SerialQueue } from '../../common/serial-queue.js';
import type { Tuning } from '../../common/tuning.js';
import { bootProblem } from '../../config/boot-problem.js';
import { initialParameters, recordedParameters } from '../../pacemaker/parameter-record.js';
import {
  coldBootNames,
  pickTexts,
  textsOf,
  valuesOf,
  type ParameterTexts,
} from '../../pacemaker/parameter-texts.js';
import type { ParameterValues } from '../../pacemaker/parameters.js';
import { setPrivateAttribute } from '../../pacemaker/tools.js';
import { readSettingsRecord, writeSettingsRecord, type SettingsRecord } from '../../state/settings-record.js';
import type { ResourceState } from '../instance/resource-state.js';
import { applySettings } from './apply-settings.js';
import { bootsDifferently, lagsBehind } from './decide-peers.js';
import { DomainWatch } from './domain-watch.js';
import { LiveEngine, type LiveEngineParts } from './live-engine.js';
import { guestInstance, queryInstances, type Instances, type PublishedSettings } from './peer-settings.js';

/**
 * Keeps the running instance in line with the parameters that the actions record, the sources of the sync addresses,
 * and the key file. It polls, because Pacemaker sends no reload for the last two, or to a node that it has just demoted.
 */
export class SettingsReconciler {
  readonly #parts: LiveEngineParts;
  readonly #state: ResourceState;
  readonly #engine: LiveEngine;
  readonly #domain: DomainWatch;
  readonly #configureWitness: (values: ParameterValues) => Promise<void>;
  readonly #queue = new SerialQueue();
  /** The state directory may hang, so its writes do not block a pass. */
  readonly #durableWrites = new SerialQueue();
  readonly #witnessUpdates = new SerialQueue();
  #record: SettingsRecord | undefined;
  #configured: ParameterTexts | undefined;
  /** The result of the last successful query. */
  #instances: Instances | undefined;
  #checkedAt = -Infinity;
  #changedAt = -Infinity;
  #isRestartDue = false;
  #isDomainEdited = false;
  #bootCheck: { readonly texts: ParameterTexts; readonly at: number; readonly error?: string } | undefined;

  /** @param configureWitness receives the values in effect after each pass */
  constructor(
    parts: LiveEngineParts,
    state: ResourceState,
    configureWitness: (values: ParameterValues) => Promise<void>,
  ) {
    this.#configureWitness = configureWitness;
    this.#parts = parts;
    this.#state = state;
    this.#engine = new LiveEngine(parts);
    this.#domain = new DomainWatch(parts.paths, parts.log);
  }

  /** Why the first rejected parameter change is not in effect. */
  get rejection(): string | undefined {
    const { rejected = {}, values = {} } = this.#record ?? {};
    const name = Object.keys(rejected).find((one) => (values[one] ?? '') !== (this.#configured?.[one] ?? ''));
    return name === undefined ? undefined : `${rejected[name] ?? ''}: the previous values remain in effect`;
  }

  /** The guest has booted on another node with changes that are pending here, so this instance cannot get a replica. */
  get isRestartDue(): boolean {
    return this.#isRestartDue && this.#state.local.seen?.state === 'empty';
  }

  tick(): void {
    if (!this.#queue.idle) return;
    const isDue = monotonic() - this.#checkedAt >= this.#interval();
    if (isDue || !isDeepStrictEqual(this.#readConfigured(), this.#configured)) void this.reconcile();
  }

  /** Publishes an edit of the domain XML without delay. An empty instance needs that, because another node may boot the guest. */
  async checkDomain(): Promise<void> {
    if ((await this.#domain.hasChanged()) && this.#queue.idle) await this.reconcile();
  }

  #interval(): number {
    const { state } = this.#state.local.seen ?? {};
    const isChanging = monotonic() - this.#changedAt < limits.settings_poll_ms;
    const mayNeedRestart =
      state === 'empty' && (Boolean(this.#record?.pending.length) || this.#isDomainEdited);
    if (isChanging || mayNeedRestart) return limits.settings_changing_poll_ms;
    return state === 'solo' || state === 'frozen'
      ? limits.settings_unprotected_poll_ms
      : limits.settings_poll_ms;
  }

  /** Runs one pass. Never throws. */
  reconcile(): Promise<void> {
    return this.#queue.run(async () => {
      if (!this.#state.isActive) return;
      await this.#pass().catch((error: unknown) => {
        if (this.#state.isActive) this.#parts.log.warn(`failed to apply the settings: ${messageOf(error)}`);
      });
      this.#checkedAt = monotonic();
    });
  }

  /** Serves the `reload` request of an earlier release's agent. */
  setTuning(tuning: Tuning, log_level: LogLevel): Promise<void> {
    return this.#queue.run(async () => {
      await this.#engine.setTuning(tuning);
      await this.#engine.setLogLevel(log_level);
    });
  }

  /** Undefined until the first monitor of an instance that an earlier release started. */
  #readConfigured(): ParameterTexts | undefined {
    const { run_dir } = this.#parts.paths;
    const recorded = recordedParameters(run_dir);
    const env = Object.keys(recorded).length > 0 ? recorded : initialParameters(run_dir);
    return env && textsOf(env);
  }

  async #pass(): Promise<void> {
    const { paths, launch } = this.#parts;
    const configured = this.#readConfigured();
    if (this.#configured && !isDeepStrictEqual(configured, this.#configured)) this.#changedAt = monotonic();
    this.#configured = configured;
    if (!configured) return;
    const record = this.#record ?? (await readSettingsRecord(paths.run_dir)) ?? (await this.#firstRecord());
    const domain = await this.#domain.judge(() => bootProblem(valuesOf(launch.resource, record.values)));
    this.#isDomainEdited = domain === 'edited';
    const instances = await queryInstances(launch.resource);
    const shared = coldBootNames.filter((name) => !launch.local_parameters?.includes(name));
    const own = { values: record.values, shared, domain };
    const status = this.#state.local.seen;
    // This node is missing if the query failed. Other nodes would then be dialed at addresses that they have rejected.
    const known = instances.has(launch.node) ? instances : (this.#instances ?? instances);
    this.#instances = known;
    const context = { ...this.#parts, engine: this.#engine, status, instances: known, own, record };
    const applied = await applySettings(context, configured);
    if (!this.#state.isActive) return;
    const guest = guestInstance(instances, launch.node);
    this.#isRestartDue =
      guest?.role === 'primary' &&
      guest.settings !== undefined &&
      (bootsDifferently(launch.resource, own, guest.settings) || lagsBehind(own, guest.settings));
    await this.#publish({ listen: applied.ends.listen, values: applied.values, shared, domain }, instances);
    await this.#save(await this.#checkPending(applied, configured));
    // A reload must not wait for name lookups or for a witness.
    const values = valuesOf(launch.resource, applied.values);
    void this.#witnessUpdates.run(() => this.#configureWitness(values));
  }

  async #firstRecord(): Promise<SettingsRecord> {
    const { listen, peers } = await this.#engine.spec();
    const initial = initialParameters(this.#parts.paths.run_dir);
    const values = initial ? textsOf(initial) : (this.#configured ?? {});
    return { values, rejected: {}, pending: [], ends: { listen, peers } };
  }

  async #publish(settings: PublishedSettings, instances: Instances): Promise<void> {
    const { resource, node } = this.#parts.launch;
    if (isDeepStrictEqual(instances.get(node)?.settings, settings)) return;
    // The next pass repeats a failed update.
    await setPrivateAttribute(attributeName('settings', resource), node, JSON.stringify(settings)).catch(
      () => undefined,
    );
  }

  /** Rejects pending values with which the guest could not boot. The check runs QEMU, so its result is reused. */
  async #checkPending(record: SettingsRecord, configured: ParameterTexts): Promise<SettingsRecord> {
    if (record.pending.length === 0) return record;
    const texts = { ...record.values, ...pickTexts(configured, record.pending) };
    const { at = 0, error: known } = this.#bootCheck ?? {};
    const isRetryDue = known !== undefined && monotonic() - at >= limits.settings_poll_ms;
    if (isRetryDue || !isDeepStrictEqual(texts, this.#bootCheck?.texts)) {
      const error = await bootProblem(valuesOf(this.#parts.launch.resource, texts));
      this.#bootCheck = { texts, at: monotonic(), ...(error !== undefined && { error }) };
    }
    const error = this.#bootCheck?.error;
    if (error === undefined) return record;
    const rejected = Object.fromEntries(record.pending.map((name) => [name, error]));
    return { ...record, pending: [], rejected: { ...record.rejected, ...rejected } };
  }

  async #save(record: SettingsRecord): Promise<void> {
    const { paths, log } = this.#parts;
    const previous = this.#record;
    if (isDeepStrictEqual(record, previous)) return;
    for (const [parameter, reason] of Object.entries(record.rejected))
      if (previous?.rejected[parameter] !== reason)
        log.error({ parameter }, `${reason}: the previous values remain in effect`);
    if (previous) this.#changedAt = monotonic();
    this.#record = record;
    await writeSettingsRecord(paths.run_dir, record);
    // Without this copy, a later start can still use the values of the running guest.
    void this.#durableWrites.run(() => writeSettingsRecord(paths.state_dir, record)).catch(() => undefined);
  }
}
