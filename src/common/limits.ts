/** Every bound of the control path, in one place. Times in milliseconds, sizes in bytes. */
export const limits = {
  /** One line on a control socket; an engine's status is below 2 KiB. */
  line_bytes: 256 * 1024,
  /** A config file; the largest sensible one is below 4 KiB. */
  config_bytes: 256 * 1024,
  /** The file of a sync key, as the engine bounds it; one has 119 bytes. */
  key_bytes: 4096,
  /** state.json and the records in the run folder. */
  record_bytes: 64 * 1024,
  /** The whole CIB; one of a hundred resources has about 1 MiB. */
  cib_bytes: 16 * 1024 * 1024,
  /** Lines of the log that a full disk has not taken yet; more are dropped. */
  log_backlog_bytes: 1024 * 1024,
  /** How much of the end of the engine's log is read for its last words. */
  last_words_bytes: 64 * 1024,

  /** A status from a socket of this host. Its owner answers from memory: later means that it hangs. */
  status_ms: 5_000,
  /** A sign of life from the supervisor. */
  ping_ms: 2_000,
  /** Between two tries to write to a pipe that its reader has left full. */
  full_pipe_ms: 1,
  /** Between two looks at a socket or a process that is about to change. */
  poll_ms: 25,
  /** From the engine's start to its control socket: QEMU's start and the allocation of the guest's RAM, which may be 1 TiB. */
  engine_start_ms: 300_000,
  /** Lost connection to an engine whose process lives: how long to try again before it counts as hung. */
  engine_reconnect_ms: 3_000,
  /** From an engine's end, seen on its socket, to its exit code. */
  exit_code_ms: 5,
  /** A monitor's question to the supervisor, who asks the engine in turn. */
  monitor_ms: 8_000,
  /** enter-solo, which only turns a page; promote and demote get what their action has left. */
  engine_command_ms: 60_000,
  /** What of a promotion's time is kept for the engine while state.json cannot be written and is tried again. */
  promote_reserve_ms: 5_000,
  /** How long a guest that was handed over runs on where Pacemaker does not promote it. */
  unpromoted_ms: 300_000,
  /** From the demote that follows a failed promote to another try. */
  promote_again_ms: 3_000,
  /** An orderly stop of the engine, before it is killed. */
  engine_stop_ms: 5_000,
  /** No guest powers itself off in less; it is not asked then. */
  shutdown_least_ms: 3_000,
  /** Between two looks at whether the guest has powered itself off. */
  shutdown_poll_ms: 100,
  /** The supervisor's whole orderly stop, before everything is killed. */
  supervisor_stop_ms: 12_000,
  /** A supervisor that is dead when its guest is to be stopped: how long it may take until a new one listens. */
  supervisor_revive_ms: 30_000,
  /** What of a stop's time is kept for an end without a supervisor. */
  stop_alone_ms: 5_000,
  /** How long a supervisor that follows a dead one is silent until it knows the engine: shorter than `ping_ms`. */
  attach_ms: 300,
  /** For an answer that takes longer than this it is asked whether somebody is there who will give it. */
  patience_ms: 500,
  /** From SIGKILL to the end of the process; a process in uninterruptible I/O outlives it. */
  kill_ms: 10_000,
  /** The same of one that gives back the memory of a very large guest. */
  exit_ms: 90_000,
  /** Who was found when that time was over has this long: an end takes a moment. */
  kill_least_ms: 500,
  /** The engine's data thread said nothing for so long: it is stuck, the guest with it. */
  data_thread_stuck_ms: 15_000,
  /** Between two tries of a monitor script that waits for a guest to boot. */
  script_retry_ms: 1_000,
  /** From the end of a monitor script's time to the end of all that it has started. */
  script_end_ms: 500,
  /** After outputs have waited: who talks to the guest needs so long to notice that they go again. */
  flow_settle_ms: 3_000,
  /** What is kept of a monitor script's output, bytes. */
  script_output_bytes: 4_096,
  /** Why a guest is sick. */
  sickness_characters: 2_048,
  /** What of a demote's time is kept for the end of a sick guest that does not power itself off. */
  end_guest_reserve_ms: 10_000,
  /** Looking up the host names of the sync network. */
  look_up_ms: 5_000,
  /** A start believes that a name does not exist when it was told so for this long: a host that boots may have no name server yet. */
  not_found_ms: 10_000,
  /** A start asks a cluster that does not answer again for this long whether it has fencing. */
  fencing_answer_ms: 20_000,
  /** One call of a cluster tool: attrd and corosync answer in 10 ms or are in trouble. */
  cluster_tool_ms: 2_000,
  /** How long the guardian waits for the DC at first, which may be the very node that has died; then longer each time. */
  dc_haste_ms: 400,
  /** How long a host that has answered counts as alive: less than any cluster needs to miss one. */
  answer_holds_ms: 500,
  /** Between two looks of the supervisor at everything. */
  tick_ms: 1_000,
  /** How long a lost replica waits for a cluster at rest before it is left to the next monitor. */
  report_wait_ms: 30_000,
  /** Between two looks at whether it is at rest. */
  report_poll_ms: 200,
  /** Between two proofs that the disk under state.json takes a write. */
  disk_probe_ms: 3_000,
  /** The disks of a guest that take nothing for so long have a host that can do without them look for another. */
  guest_disks_ms: 60_000,
  /** The same of disks that refuse it: by then the cluster knows which nodes live. */
  refusing_disks_ms: 10_000,
  /** A guest whose disks have taken nothing for so long does not ask for the end of the other copy. */
  disks_doubt_ms: 1_000,
  /** A write of state.json that takes longer counts as failed until it is done. */
  disk_stuck_ms: 5_000,
  /** How long the newest disk of a stopped resource waits for the words of the others. */
  disk_words_ms: 3_000,
  /** How long a start waits for what a probe has left to be told, which takes some calls of the cluster's tools. */
  telling_ms: 10_000,
  /** Between two looks at whether a node attribute is still there; at the score it is every other one. */
  verify_ms: 30_000,
  /** From the loss of the link to the first step towards going on without it: it may be back at once. */
  reconnect_grace_ms: 300,
  /** Looks for a claim of the host that a guest has left, a tick apart: the cluster may be busy with just that move. */
  succession_tries: 10,
  /** Between two looks at whether a frozen guest may go on alone: at first, and later. */
  guard_poll_ms: 250,
  guard_haste_ms: 30_000,
  /** Between two looks at whether the QEMU of a replica answers. */
  replica_look_ms: 15_000,
  /** How long a disk may take to say how it is: one that is dying may take for ever. */
  smart_ms: 5_000,
  /** How long it may take to say what is mounted. */
  mounts_ms: 5_000,
  /** Run time and output of one query to QEMU or iproute2. */
  host_probe_ms: 15_000,
  host_probe_bytes: 16 * 1024 * 1024,
  /** Between two looks for a claim that bars everybody, where no guest runs. */
  tidy_ms: 10_000,
  /** Steps that follow each other without a pause; there are four from the claim to solo. */
  guard_steps: 8,
  /** How long `kemari fence-peer` waits for an end. */
  fence_peer_ms: 60_000,
  /** How long a guest that has just gone on here comes before all else on its host. */
  precedence_ms: 1_000,
  /** Between two looks at whether a replica may be promoted yet. */
  proof_poll_ms: 100,
  /** An action's time-out when Pacemaker did not give one. */
  action_ms: 60_000,
  /** What an action keeps of its time-out to clean up and to answer before Pacemaker kills it. */
  action_margin_ms: 3_000,
  /** From the supervisor's last moment to answer to the end of the action's patience. */
  answer_ms: 1_000,
} as const;
