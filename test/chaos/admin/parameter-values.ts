// The values that the administrator gives to each parameter. The type requires an entry for every parameter.
import { parameters, type ParameterName } from '../../../src/pacemaker/parameters.js';
import { nodeAddress } from '../../lab/networks.js';
import { OTHER_CONFIG, OTHER_KEY, SUFFIX } from './cluster.js';

/** These placeholders stand for the current sync addresses of all nodes, and for the disk mode of the run. */
export const ADDRESSES = 'ADDRESSES';
export const DISK_MODE = 'MODE';

export interface Values {
  /** Values that stay in effect for later steps. */
  readonly lasting?: readonly string[];
  /** Valid values that the step takes back, because they give up a guarantee that later steps check. */
  readonly brief?: readonly string[];
  /** Values with a valid syntax that no node can use. The step takes them back. */
  readonly unusable?: readonly string[];
}

export const VALUES: Readonly<Record<ParameterName, Values>> = {
  config: { lasting: [OTHER_CONFIG], unusable: ['/etc/kemari/missing.xml'] },
  sync_address: {
    lasting: [ADDRESSES],
    unusable: [[1, 2, 3].map((number) => `n${number}:${nodeAddress('sync', 200 + number)}`).join(';')],
  },
  migration_network_suffix: { lasting: [SUFFIX], unusable: ['-missing'] },
  sync_port: { lasting: ['7950', '7951'] },
  transport: { lasting: ['plain'] },
  rdma: { lasting: ['true'] },
  key: { lasting: [OTHER_KEY], unusable: ['/etc/kemari/missing.key'] },
  protect: { brief: ['false'] },
  // No witness runs in this cluster, so the pair is not armed.
  witness: { brief: ['n1 n2 n3'] },
  failover_journal_mib: { brief: ['64'] },
  sync_mode: { lasting: ['event', 'interval', 'compare'] },
  commit: { lasting: ['sync'] },
  latency_budget: { lasting: ['0', '20ms'] },
  interval: { lasting: ['10ms', '50ms'] },
  paused_max: { lasting: ['50', '100'] },
  references: { lasting: ['false'] },
  compression: { lasting: ['off', 'lz4', 'zstd'] },
  epoch_age: { lasting: ['200ms', '1s'] },
  epoch_mib: { lasting: ['8', '64'] },
  hold_mib: { lasting: ['1', '16'] },
  ack_timeout: { lasting: ['2s', '5s'] },
  freeze_timeout: { lasting: ['0', '10s'] },
  max_delay: { lasting: ['5s'] },
  failover_while_busy: { brief: ['false'] },
  disk_mode: { lasting: [`vda:${DISK_MODE}`], brief: ['auto', 'shared', 'replicated'] },
  flush: { brief: ['memory'] },
  resync_rate: { lasting: ['200', '1000'] },
  time_catch_up: { lasting: ['0', '5s'] },
  wake_latency: { lasting: ['100us', '2000s'] },
  tracker: { lasting: ['userfaultfd'], brief: ['compare'] },
  allow_unfenced: { brief: ['true'] },
  allow_qemu_commandline: { lasting: ['true'] },
  boot_elsewhere: { brief: ['true'] },
  // No such VM exists, so a later cold boot would wait.
  boot_after: { brief: ['db'] },
  monitor_scripts: { lasting: ['/bin/true'], unusable: ['/etc/kemari/missing-check'] },
  host_scripts: { lasting: ['/bin/true'], unusable: ['/etc/kemari/missing-check'] },
  autoset_utilization_cpu: { lasting: ['false'] },
  autoset_utilization_hv_memory: { lasting: ['false'] },
  force_stop: { brief: ['true'] },
  shutdown_mode: { lasting: ['agent'] },
  // The checks count promotions in the log, which needs the level info.
  log_level: { lasting: ['debug'] },
};

/** Returns typing errors that the parser of a parameter rejects. */
export const invalidValues = (name: ParameterName): string[] =>
  ['no_such_value', '-1', '99999999h', 'n1:'].filter((text) => 'error' in parameters[name].kind.parse(text));
