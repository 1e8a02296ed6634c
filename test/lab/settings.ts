// Test cluster settings and their defaults.

export interface LabSettings {
  /** Hosts in the cluster; named n1, n2, … */
  readonly nodes: number;
  /** Corosync's token time-out, in ms. */
  readonly token_ms: number;
  /** What Corosync adds to the token time-out for each node beyond two, in ms. */
  readonly token_coefficient_ms: number;
  /** Corosync's consensus time-out, in ms. */
  readonly consensus_ms: number;
  /**
   * The delay between power-off and power-on in a reboot. It must exceed token + consensus: a node that rejoins
   * earlier is notified of its own fencing, and its Pacemaker stays down.
   */
  readonly boot_delay_ms: number;
  /** Gives each host an adjustable wall clock. */
  readonly own_clocks: boolean;
  /** The Debian release of the nodes, built by debian/build.sh. Defaults to the host system. */
  readonly debian: string | undefined;
}

export interface LabOptions {
  nodes?: number;
  token_ms?: number;
  /** Default: 650 ms, as in Corosync. */
  token_coefficient_ms?: number;
  /**
   * Default: 150 ms for two nodes, 1.2 times the token for more. corosync.conf(5): "For two node clusters, a
   * consensus larger than the join timeout but less than token is safe"; join is 50 ms.
   */
  consensus_ms?: number;
  own_clocks?: boolean;
  debian?: string | undefined;
}

/** Applies the defaults. */
export function labSettings(options: LabOptions = {}): LabSettings {
  const token_ms = options.token_ms ?? 1000;
  const nodes = options.nodes ?? 2;
  const consensus_ms = options.consensus_ms ?? (nodes === 2 ? 150 : Math.round(token_ms * 1.2));
  const boot_delay_ms = token_ms + consensus_ms + 1800;
  const { token_coefficient_ms = 650, own_clocks = false, debian } = options;
  return { nodes, token_ms, token_coefficient_ms, consensus_ms, boot_delay_ms, own_clocks, debian };
}

/** Names of the lab's nodes. */
export function nodeNames(settings: Pick<LabSettings, 'nodes'>): string[] {
  return Array.from({ length: settings.nodes }, (_, index) => `n${index + 1}`);
}
