// Durations and repetition counts for full and quick runs.

export interface Settings {
  /** Measured rounds per benchmark. */
  readonly rounds: number;
  /** Load before the measured time of each round. */
  readonly warm_up_ms: number;
  readonly measured_ms: number;
  /** Scans per round. */
  readonly scans: number;
  /** Requests of each kind per round of redis-benchmark. */
  readonly redis_requests: number;
  /** Rounds of failover and initial sync, which take seconds each. */
  readonly heavy_rounds: number;
  /** Rounds of the disk benchmarks. Each runs six workloads on up to three guests. */
  readonly disk_rounds: number;
  /** Calls of each action of the agent, per round. */
  readonly agent_calls: number;
  /** Status requests sent to a supervisor before its memory is measured. */
  readonly agent_requests: number;
  /** The sampling period for idle supervisor CPU use. */
  readonly agent_idle_ms: number;
  /** The number of failovers, about 12 s each. */
  readonly failovers: number;
  /** The number of failovers on each side of the comparison of three nodes with two. */
  readonly failover_pairs: number;
  /** The number of switchovers, about 12 s each. */
  readonly moves: number;
  /** The duration of the CPU contention test. */
  readonly contention_ms: number;
  /** Replies in the warm-up of a KVM benchmark, and checkpoints in its measurement. */
  readonly kvm_epochs: number;
  /** Checkpoints per round of a Xen benchmark. */
  readonly xen_checkpoints: number;
  /** The wait before idle VMs are sampled. A supervisor has more work in the minutes after a change of the cluster. */
  readonly density_settle_ms: number;
  /** The sampling period for idle VMs. */
  readonly density_idle_ms: number;
  /** Rounds of the comparison with the last release, and power failures on each side of that of ten VMs with one. */
  readonly density_rounds: number;
  /** Rounds of each outage case with Corosync's default timers, about 30 s each. */
  readonly outage_default_rounds: number;
  /** Rounds of each outage case with one VM after tuning, about 20 s each. */
  readonly outage_rounds: number;
  readonly outage_ten_vms_rounds: number;
}

export const FULL: Settings = {
  rounds: 7,
  warm_up_ms: 700,
  measured_ms: 3000,
  scans: 300,
  redis_requests: 20_000,
  heavy_rounds: 7,
  disk_rounds: 3,
  agent_calls: 15,
  // One day of monitors at a 5 s interval.
  agent_requests: 17_280,
  agent_idle_ms: 60_000,
  // Fewer samples do not give a reliable p95.
  failovers: 100,
  failover_pairs: 15,
  moves: 20,
  contention_ms: 600_000,
  kvm_epochs: 100,
  xen_checkpoints: 5,
  density_settle_ms: 90_000,
  density_idle_ms: 140_000,
  density_rounds: 3,
  outage_default_rounds: 3,
  outage_rounds: 16,
  outage_ten_vms_rounds: 4,
};

/** Takes under three minutes on two idle cores. Rounds are short so that a brief slowdown affects only one. */
export const QUICK: Settings = {
  rounds: 4,
  warm_up_ms: 200,
  measured_ms: 500,
  scans: 100,
  redis_requests: 4000,
  heavy_rounds: 3,
  disk_rounds: 3,
  agent_calls: 8,
  agent_requests: 3000,
  agent_idle_ms: 15_000,
  failovers: 4,
  failover_pairs: 5,
  moves: 4,
  contention_ms: 30_000,
  kvm_epochs: 30,
  xen_checkpoints: 3,
  density_settle_ms: 20_000,
  density_idle_ms: 70_000,
  density_rounds: 1,
  outage_default_rounds: 1,
  outage_rounds: 2,
  outage_ten_vms_rounds: 2,
};

/** `--versus`, `--heavy`, `--large` and `--bulk` have many contenders, so they take fewer rounds. These are longer, because a reply can take 0.1 s. */
export const QUICK_VERSUS: Settings = { ...QUICK, rounds: 3, measured_ms: 1000 };
