import { isDeepStrictEqual } from 'node:util';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { fileVersion, KeptResult } from '../../common/kept-result.js';
import { limits } from '../../common/limits.js';
import { SerialQueue } from '../../common/serial-queue.js';
import type { Element } from '../../common/xml.js';
import { bootProblem } from '../../config/boot-problem.js';
import type { NodeReader } from '../../config/sync-addresses.js';
import { CIB_FILE } from '../../pacemaker/configuration-time.js';
import { initialParameters, recordedParameters } from '../../pacemaker/workarounds/parameter-record.js';
import {
  coldBootNames,
  pickTexts,
  syntaxError,
  textsOf,
  valuesOf,
  type ParameterTexts,
} from '../../pacemaker/parameter-texts.js';
import { cibNodes } from '../../pacemaker/tools.js';
import { readSettingsRecord, writeSettingsRecord, type SettingsRecord } from '../../state/settings-record.js';
import type { ResourceState } from '../instance/resource-state.js';
import { pairedEngine } from '../model/model.js';
import { withholdsPeers } from '../model/protection-switch.js';
import { applySettings } from './apply-settings.js';
import { CredentialWatch } from './credential-watch.js';
import { bootsDifferently, lagsBehind } from './decide-peers.js';
import { DomainWatch } from './domain-watch.js';
import { LiveEngine } from './live-engine.js';
import { guestInstance, queryInstances, type Instances, type PublishedSettings } from './peer-settings.js';
import { ReconnectCheck } from './reconnect-check.js';
import type { SupervisorParts } from '../cluster/parts.js';
import type { WitnessCoordinator } from '../witness/witness-coordinator.js';

/**
 * Keeps the running instance in line with the parameters that the actions record, the sources of the sync addresses,
 * and the key file.
 */
export class SettingsReconciler {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #engine: LiveEngine;
  readonly #domain: DomainWatch;
  readonly #credential = new CredentialWatch();
  readonly #reconnect: ReconnectCheck;
  readonly #witness: WitnessCoordinator;
  readonly #nodes = new KeptResult<Element>();
  readonly #queue = new SerialQueue();
  /** The state directory may hang, so its writes do not block a pass. */
  readonly #durableWrites = new SerialQueue();
  readonly #witnessUpdates = new SerialQueue();
  #record: SettingsRecord | undefined;
  #configured: ParameterTexts | undefined;
  /** The result of the last successful query. */
  #instances: Instances | undefined;
  #isRestartDue = false;
  /** The last pass has given the engine no peers. */
  #hasWithheldPeers = false;
  #bootCheck: { readonly texts: ParameterTexts; readonly at: number; readonly error?: string } | undefined;

  constructor(parts: SupervisorParts, state: ResourceState, witness: WitnessCoordinator) {
    this.#witness = witness;
    this.#parts = parts;
    this.#state = state;
    this.#engine = new LiveEngine(parts);
    this.#domain = new DomainWatch(parts.paths, parts.log);
    this.#reconnect = new ReconnectCheck(parts);
  }

  /** Why the first rejected parameter change is not in effect. */
  get unheeded(): string | undefined {
    const { rejected = {}, values = {} } = this.#record ?? {};
    const name = Object.keys(rejected).find((one) => (values[one] ?? '') !== (this.#configured?.[one] ?? ''));
    return name === undefined ? undefined : `${rejected[name] ?? ''}: the previous values remain in effect`;
  }

  /** The guest has booted on another node with changes that are pending here, so this instance cannot get a replica. */
  get isRestartDue(): boolean {
    return this.#isRestartDue && this.#state.local.seen?.state === 'empty';
  }

  get #withholdsPeers(): boolean {
    return withholdsPeers(this.#state.isProtectionOff, this.#state.local.seen?.state);
  }

  /** Applies the parameters that an action has recorded without a request, and follows the steps of protect=false. */
  checkParameters(): void {
    if (!this.#queue.idle) return;
    const hasChanged = !isDeepStrictEqual(this.#readConfigured(), this.#configured);
    if (hasChanged || this.#withholdsPeers !== this.#hasWithheldPeers) void this.reconcile();
  }

  /** @returns why a recorded parameter value is not in effect */
  async applyParameters(): Promise<string | undefined> {
    await this.reconcile();
    return this.unheeded;
  }

  /** Publishes an edit of the domain XML without delay. An empty instance needs that, because another node may boot the guest. */
  async checkDomain(): Promise<void> {
    if ((await this.#domain.hasChanged()) && this.#queue.idle) await this.reconcile();
  }

  /** Applies and publishes a change of the key file without delay, so that the check does not pass with different keys. */
  async checkKey(): Promise<void> {
    if ((await this.#credential.hasChanged()) && this.#queue.idle) await this.reconcile();
  }

  /** See {@link ReconnectCheck}. Never throws. */
  checkReconnect(): Promise<void> {
    return this.#reconnect.run();
  }

  /** Runs one pass. Never throws. */
  reconcile(max_age_ms = 0): Promise<void> {
    return this.#queue.run(async () => {
      if (!this.#parts.store.isActive) return;
      await this.#pass(max_age_ms).catch((error: unknown) => {
        if (this.#parts.store.isActive)
          this.#parts.log.warn(`failed to apply the settings: ${messageOf(error)}`);
      });
    });
  }

  /** Undefined if the run directory has no record of the parameters. */
  #readConfigured(): ParameterTexts | undefined {
    const { run_dir } = this.#parts.paths;
    const recorded = recordedParameters(run_dir);
    const env = Object.keys(recorded).length > 0 ? recorded : initialParameters(run_dir);
    return env && textsOf(env);
  }

  async #pass(max_age_ms: number): Promise<void> {
    const { paths, launch, store, cluster } = this.#parts;
    const configured = this.#readConfigured();
    if (this.#configured && !isDeepStrictEqual(configured, this.#configured))
      store.update({ settings_changed_at: monotonic() });
    this.#configured = configured;
    if (!configured) return;
    const record = this.#record ?? (await readSettingsRecord(paths.run_dir)) ?? (await this.#firstRecord());
    const domain = await this.#domain.judge(() => bootProblem(valuesOf(launch.resource, record.values)));
    const instances = await queryInstances(cluster, max_age_ms);
    const shared = coldBootNames.filter((name) => !launch.local_parameters?.includes(name));
    const own = { values: record.values, shared, domain };
    const status = this.#state.local.seen;
    // This node is missing if the query failed. Other nodes would then be dialed at addresses that they have rejected.
    const known = instances.has(launch.node) ? instances : (this.#instances ?? instances);
    this.#instances = known;
    const readNodes = this.#nodeReader(max_age_ms > 0);
    const context = {
      ...this.#parts,
      engine: this.#engine,
      status,
      instances: known,
      own,
      record,
      readNodes,
    };
    // The peers depend on this parameter, so it applies first.
    const usable = syntaxError('protect', configured) === undefined ? configured : record.values;
    store.update({ protect: valuesOf(launch.resource, pickTexts(usable, ['protect'])).protect });
    const withholds_peers = (this.#hasWithheldPeers = this.#withholdsPeers);
    const applied = await applySettings({ ...context, withholds_peers }, configured);
    if (!this.#parts.store.isActive) return;
    const guest = guestInstance(instances, launch.node);
    this.#isRestartDue =
      guest?.role === 'primary' &&
      guest.settings !== undefined &&
      (bootsDifferently(launch.resource, own, guest.settings) || lagsBehind(own, guest.settings));
    const credential = await this.#credential.read((await this.#engine.spec()).transport);
    const published = { listen: applied.ends.listen, values: applied.values, shared, domain };
    await this.#publish(
      { ...published, ...('value' in credential && { credential: credential.value }), vcpu_records: true },
      instances,
    );
    this.#reconnect.see({ credential, ends: applied.ends });
    await this.#save(await this.#checkPending(applied, configured));
    store.update({ has_pending_settings: domain === 'edited' || Boolean(this.#record?.pending.length) });
    // A reload must not wait for name lookups or for a witness.
    const values = valuesOf(launch.resource, applied.values);
    store.update({ max_delay_ms: values.max_delay / 1000, failover_while_busy: values.failover_while_busy });
    void this.#witnessUpdates.run(async () => {
      await this.#state.journal.configure(values.failover_journal_mib);
      await this.#witness.configure(values, readNodes);
    });
  }

  /** Pacemaker writes its file after the change. A reload, and a guest that needs a replica, therefore get a new answer. */
  #nodeReader(isPeriodic: boolean): NodeReader {
    const mayKeep = isPeriodic && pairedEngine(this.#parts.store.model) !== undefined;
    return async () => this.#nodes.get(mayKeep ? await fileVersion(CIB_FILE) : undefined, cibNodes);
  }

  async #firstRecord(): Promise<SettingsRecord> {
    const { listen, peers } = await this.#engine.spec();
    const initial = initialParameters(this.#parts.paths.run_dir);
    const values = initial ? textsOf(initial) : (this.#configured ?? {});
    return { values, rejected: {}, pending: [], ends: { listen, peers } };
  }

  async #publish(settings: PublishedSettings, instances: Instances): Promise<void> {
    const { launch, store, attributes } = this.#parts;
    store.update({ settings: JSON.stringify(settings) });
    if (!isDeepStrictEqual(instances.get(launch.node)?.settings, settings))
      await attributes.verify('settings');
    await attributes.settle(['settings']);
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
    const { paths, store, log } = this.#parts;
    const previous = this.#record;
    if (isDeepStrictEqual(record, previous)) return;
    for (const [parameter, reason] of Object.entries(record.rejected))
      if (previous?.rejected[parameter] !== reason)
        log.error({ parameter }, `${reason}: the previous values remain in effect`);
    if (previous) store.update({ settings_changed_at: monotonic() });
    this.#record = record;
    await writeSettingsRecord(paths.run_dir, record);
    // Without this copy, a later start can still use the values of the running guest.
    void this.#durableWrites.run(() => writeSettingsRecord(paths.state_dir, record)).catch(() => undefined);
  }
}
