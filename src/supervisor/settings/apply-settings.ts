// One pass that brings a running instance in line with the configuration. Each group of parameters succeeds or fails by
// itself, and a group that fails keeps its previous values.
import { AgentError, messageOf } from '../../common/error.js';
import { limitsOf, tuningOf } from '../../config/engine-spec.js';
import { requireJournalStaysUsable } from '../../config/journal-obstacle.js';
import { UnresolvedNameError } from '../../config/resolve-hosts.js';
import { checkScripts, type ScriptParameter } from '../../config/scripts.js';
import {
  coldBootNames,
  differingNames,
  parameterNames,
  pickTexts,
  syntaxError,
  valuesOf,
  type ParameterTexts,
} from '../../pacemaker/parameter-texts.js';
import type { ParameterName, ParameterValues } from '../../pacemaker/parameters.js';
import type { SettingsRecord } from '../../state/settings-record.js';
import { applyAddresses, applyEndpoints, applyTransport, type LinkContext } from './link-settings.js';

interface Group {
  /** An error that no parameter change has caused is reported under the first name. */
  readonly names: readonly [ParameterName, ...ParameterName[]];
  apply(
    context: LinkContext,
    values: ParameterValues,
    isChanged: boolean,
  ): Promise<Partial<SettingsRecord>> | Promise<void>;
}

export const ADDRESS_NAMES = ['sync_address', 'migration_network_suffix', 'sync_port'] as const;

const scriptGroup = (name: ScriptParameter): Group => ({
  names: [name],
  async apply(_, values, isChanged) {
    if (isChanged) await checkScripts(name, values);
  },
});

/** The parameters in no group are read by the actions, or apply at the next cold boot. */
const GROUPS: readonly Group[] = [
  {
    names: [
      'sync_mode',
      ...(['commit', 'interval', 'latency_budget', 'paused_max', 'compression'] as const),
      ...(['freeze_timeout', 'flush', 'resync_rate', 'references'] as const),
    ],
    apply: ({ engine }, values) => engine.setTuning(tuningOf(values)),
  },
  { names: ['log_level'], apply: ({ engine }, { log_level }) => engine.setLogLevel(log_level) },
  {
    names: ['epoch_age', 'epoch_mib', 'hold_mib', 'ack_timeout', 'time_catch_up', 'wake_latency'],
    apply: ({ engine }, values) => engine.setLimits(limitsOf(values)),
  },
  {
    names: ['allow_unfenced'],
    apply: ({ engine }, { allow_unfenced }) => engine.setLaunch({ allow_unfenced }),
  },
  {
    names: ['boot_elsewhere', 'failover_journal_mib'],
    async apply({ engine, launch, status }, { boot_elsewhere, failover_journal_mib }) {
      requireJournalStaysUsable({ boot_elsewhere, failover_journal_mib });
      if (boot_elsewhere && launch.copies !== 'none')
        throw new AgentError('bad-parameter', 'boot_elsewhere=true needs shared disks: remove it');
      if (status?.journal && status.state !== 'empty')
        await engine.growJournal(status.journal.limit_bytes, failover_journal_mib * 2 ** 20);
      await engine.setLaunch({ boot_elsewhere });
    },
  },
  scriptGroup('monitor_scripts'),
  scriptGroup('host_scripts'),
  { names: ['key', 'transport'], apply: applyTransport },
  {
    names: ['rdma'],
    async apply({ engine }, { rdma }) {
      if (rdma !== ((await engine.spec()).rdma ?? false)) await engine.setLink({ rdma });
    },
  },
  { names: ADDRESS_NAMES, apply: applyAddresses },
];

/** Returns the new record. Never throws. */
export async function applySettings(
  context: LinkContext,
  configured: ParameterTexts,
): Promise<SettingsRecord> {
  const { resource } = context.launch;
  const rejected: Record<string, string> = {};
  let record = context.record;
  const changed = differingNames(resource, parameterNames, record.values, configured).filter((name) => {
    const error = syntaxError(name, configured);
    if (error !== undefined) rejected[name] = error;
    return error === undefined;
  });

  const attempt = async (group: Group, names: readonly ParameterName[]): Promise<boolean> => {
    const values = { ...record.values, ...pickTexts(configured, names) };
    try {
      const applying = group.apply({ ...context, record }, valuesOf(resource, values), names.length > 0);
      record = Object.assign({ ...record, values }, await applying);
      return true;
    } catch (error) {
      // A cluster or resolver that does not answer says nothing about unchanged settings, unless no peer has an address.
      const isAlone = error instanceof UnresolvedNameError && record.ends.peers.length === 0;
      const isTemporary = error instanceof AgentError && error.code === 'unavailable' && !isAlone;
      for (const name of names) rejected[name] = messageOf(error);
      if (names.length === 0 && !isTemporary) rejected[group.names[0]] ??= messageOf(error);
      return false;
    }
  };

  for (const group of GROUPS) {
    const names = group.names.filter((name) => changed.includes(name));
    const isApplied = (await attempt(group, names)) || (names.length > 0 && (await attempt(group, [])));
    // The peers can move even if this node cannot use the configured addresses.
    if (!isApplied && group.names === ADDRESS_NAMES)
      await applyEndpoints({ ...context, record }, record.ends).catch(() => undefined);
  }
  const pending = changed.filter((name) => coldBootNames.includes(name));
  const rest = changed.filter((name) => !pending.includes(name) && !(name in rejected));
  return { ...record, values: { ...record.values, ...pickTexts(configured, rest) }, rejected, pending };
}
