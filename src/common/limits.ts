/** The timeouts and size limits of the agent and the supervisor. */
export const limits = {
  /** One line on a control socket; an engine's status is below 2 KiB. */
  line_bytes: 256 * 1024,
  /** A config file; the largest sensible one is below 4 KiB. */
  config_bytes: 256 * 1024,
  /** A sync key file. The engine has the same limit. A generated key has 119 bytes. */
  key_bytes: 4096,
  /** state.json and the files in the run directory. */
  record_bytes: 64 * 1024,
  /** The output of a cluster tool. Pacemaker does not limit the CIB; one of a hundred resources has about 1 MiB. */
  cib_bytes: 256 * 1024 * 1024,
  /** The end of Pacemaker's log in which `kemari tune` looks for the start of a fencing. */
  pacemaker_log_bytes: 32 * 1024 * 1024,
  /** One command of `kemari tune --apply`, or its wait for the quorum device's vote. pcs waits 60 s for a node. */
  tune_step_ms: 120_000,
  tune_poll_ms: 250,
  /** The default of `kemari adopt --timeout`. */
  adopt_ms: 300_000,
  /** Adopt compares larger files by samples. */
  adopt_digest_bytes: 128 * 1024 * 1024,
  /** The default of `kemari drill --timeout`. It includes the reboot of a fenced server. */
  drill_ms: 900_000,
  /** How long a drill waits for a recovery before it shows why a VM is not protected. */
  drill_quiet_ms: 30_000,
  /** The interval of a drill's echo requests, and its wait for a reply before and after the failover. */
  drill_ping_interval_ms: 20,
  drill_ping_check_ms: 5_000,
  drill_ping_reply_ms: 35_000,
  /** Log data buffered while the disk is full. Further lines are dropped. */
  log_backlog_bytes: 1024 * 1024,
  /** The tail of the engine log that is searched for the exit reason. */
  exit_reason_bytes: 64 * 1024,

  /** A local status request. The server answers from memory, so a timeout means that it hangs. */
  status_ms: 5_000,
  /** The end of a timeout, which a stall of the waiting process cannot use up. Must be below `action_margin_ms`. */
  after_stall_ms: 2_000,
  /** A ping to the supervisor. */
  ping_ms: 2_000,
  /** Retry interval for a write to a full pipe. */
  full_pipe_ms: 1,
  /** Poll interval for a socket or a process. */
  poll_ms: 25,
  /** Engine start-up, which includes starting QEMU and allocating up to 1 TiB of guest RAM. */
  engine_start_ms: 1_200_000,
  /** Time to reconnect to a running engine before it is considered hung. */
  engine_reconnect_ms: 3_000,
  /** Wait for the engine's exit code after its socket closes. */
  exit_code_ms: 5,
  /** A monitor's status request, including the supervisor's request to the engine. */
  monitor_ms: 8_000,
  /** Short engine commands such as enter-solo. Promote and demote use the remaining time of their action. */
  engine_command_ms: 60_000,
  /** A resize may zero terabytes of a block device. */
  drive_change_ms: 86_400_000,
  /** Promotion time reserved for the engine while writes to state.json are retried. */
  promote_reserve_ms: 5_000,
  /** How long the protected guest of a switchover target keeps running although Pacemaker promotes no node. */
  unpromoted_ms: 300_000,
  /** Interval for checking that the scheduler still wants a guest that runs before its promote. */
  unpromoted_check_ms: 5_000,
  /** How long another action must be pending before a failover stops waiting for it. Two polls exceed it. */
  busy_action_ms: 450,
  /** Added to the peer's silence when the fencer looks for an earlier fencing. Its records count whole seconds. */
  fencing_tolerance_ms: 2_000,
  /** A demotion without a demote action. Like the demote action, it must outlast the fencing of a failed target. */
  omitted_demote_ms: 120_000,
  /** Delay from the demote after a failed promote to the next attempt. */
  promote_again_ms: 3_000,
  /** Graceful stop of the engine before it is killed. */
  engine_stop_ms: 5_000,
  /** Minimum time for a guest shutdown. With less time, none is requested. */
  shutdown_min_ms: 3_000,
  /** Poll interval during a guest shutdown. */
  shutdown_poll_ms: 100,
  /** Interval of the shutdown requests. A guest that is still booting, or whose screen is off, ignores the first one. */
  shutdown_repeat_ms: 15_000,
  /** A guest's shutdown after SIGTERM. */
  sigterm_shutdown_ms: 90_000,
  /** Time for a SIGTERM that the supervisor has received to reach the engine too. */
  sigterm_spread_ms: 100,
  /** Graceful stop by the supervisor before all processes are killed. */
  supervisor_stop_ms: 12_000,
  /** Restart of a dead supervisor during a stop. */
  supervisor_restart_ms: 30_000,
  /** Time reserved for stopping without a supervisor. */
  direct_stop_ms: 5_000,
  /** How long a restarted supervisor delays replies while it attaches to the engine. Must be below `ping_ms`. */
  attach_ms: 300,
  /** How long a request may be pending before the action checks that the supervisor is alive. */
  slow_request_ms: 500,
  /** Wait for an exit after SIGKILL. Uninterruptible I/O can exceed it. */
  kill_ms: 10_000,
  /** Wait for a killed engine to release its memory and sockets. A failover does not need that to finish. */
  exit_ms: 100,
  /** Minimum wait after SIGKILL, even past the deadline. */
  kill_min_ms: 500,
  /** Inactivity after which the engine's data thread is considered hung. */
  data_thread_stuck_ms: 15_000,
  /** How long such a thread may take to run again. The whole engine may have stalled with its host. */
  data_thread_wake_ms: 1_000,
  /** Inactivity after which a primary may hang. The engine's data thread sleeps for at most 500 ms. */
  stall_ms: 600,
  /** The range of the silence after which a hung primary is ended. See `pacemaker/hang-threshold.ts`. */
  hang_min_ms: 1_000,
  hang_max_ms: 3_000,
  /** Poll interval of both nodes while a primary may hang. */
  hang_poll_ms: 100,
  /** How long a hang report is valid. The secondary's checks for a takeover are at most this old at the kill. */
  hang_report_ms: 3_000,
  /** The age at which a new report follows. A secondary that begins its checks therefore has time to complete them. */
  hang_renewal_ms: 1_000,
  /** The time to start a trivial program from which a failed script does not count. */
  host_stall_ms: 2_000,
  /** Wait for the rest of a script's output after its exit. */
  script_output_ms: 100,
  /** Retry interval for monitor scripts while the guest boots. */
  script_retry_ms: 1_000,
  /** Wait for a script's process group to exit after its timeout. */
  script_end_ms: 500,
  /** Time that clients need to recover after guest output resumes. */
  flow_settle_ms: 3_000,
  /** Delay of guest output, beyond the configured one, above which a failed health check does not count. */
  output_delay_ms: 1_000,
  /** Captured output of a monitor script. */
  script_output_bytes: 4_096,
  /** Length of a health check's failure message. */
  health_message_characters: 2_048,
  /** Demote time reserved for forcing an unhealthy guest off. */
  end_guest_reserve_ms: 10_000,
  /** Resolution of the host names on the replication network. */
  look_up_ms: 5_000,
  /** How often a supervisor rereads the sync addresses and the key. */
  settings_poll_ms: 30_000,
  /** The same interval on a primary that has no secondary. */
  settings_unprotected_poll_ms: 10_000,
  /** The same interval after a change, while the other nodes may still be applying it. */
  settings_changing_poll_ms: 2_000,
  /** How often an instance looks for changes that wait for a cold boot. */
  pending_check_ms: 15_000,
  /** The time for the stop and for the start of an instance that a monitor restarts. */
  restart_instance_ms: 90_000,
  /** How long a start retries reading the fencing configuration. */
  fencing_answer_ms: 20_000,
  /** One call of a cluster tool. A healthy attrd or Corosync answers within 10 ms. */
  cluster_tool_ms: 2_000,
  /** The limit to which the timeout of a CIB or fencer query grows while the cluster is slow. */
  cluster_tool_max_ms: 30_000,
  /** The same for a write of a node attribute. A lost request delays the attribute's next value for this long. */
  attribute_write_max_ms: 8_000,
  /** One call that processes the whole CIB. */
  whole_cib_ms: 10_000,
  /** Interval for checking that the DC is unchanged while a query waits for it. */
  dc_check_ms: 500,
  /** A fencing record that predates the peer's last message by more than this belongs to an earlier failure. */
  fencing_record_slack_ms: 60_000,
  /** Initial timeout for a query to the DC, which may be the failed node. It grows with each retry. */
  dc_initial_ms: 400,
  /** Validity of a node's liveness check. Shorter than the failure detection time of any cluster. */
  liveness_valid_ms: 500,
  /** Interval of the supervisor's periodic checks. */
  tick_ms: 1_000,
  /** Age up to which a periodic check uses the answer to another query. */
  shared_answer_ms: 500,
  /** How long after the start of protection `kemari status --check` waits for a pair to arm. */
  arming_ms: 15_000,
  /** Wait for an idle cluster before reporting a lost replica. After that, the next monitor reports it. */
  report_wait_ms: 30_000,
  /** Poll interval while waiting for an idle cluster. */
  report_poll_ms: 200,
  /** How long a restore waits for Pacemaker to record a probe or a stop, and the poll interval. */
  restore_probe_wait_ms: 30_000,
  restore_probe_poll_ms: 500,
  /** Interval of the write test on the disk that holds state.json. */
  disk_probe_ms: 3_000,
  /** How long guest disk I/O may stall before the host tries to hand the guest to another node. */
  guest_disks_ms: 60_000,
  /** The same limit for disks that return I/O errors. It allows the cluster membership to settle. */
  disk_errors_ms: 10_000,
  /** How long a checkpoint may be in transit before the guest counts as unhealthy. */
  slow_link_ms: 3_000,
  /** Replies count as delayed if the delays take this share of the time, over this many periods of this length. */
  delay_share: 0.2,
  delay_periods: 3,
  delay_period_ms: 4_000,
  /** Time until `max_delay` or protect=false tries again to give up a replica that the cluster could not outdate. */
  avoid_retry_ms: 600_000,
  /** With protect=false: how long a demote waits for a sync link, and how long a request for a replica lasts. */
  demote_connect_ms: 10_000,
  replica_request_ms: 60_000,
  /** With protect=false: how often a secondary checks whether the primary has closed the link. */
  link_poll_ms: 100,
  /** The share of its remaining time for which a demote waits for a sync, and its poll interval. */
  postpone_after_share: 0.75,
  postpone_poll_ms: 1_000,
  /** How long such a demote holds other actions up for a short sync. */
  postpone_grace_ms: 4_000,
  /** Outlasts the way of a signal to pacemakerd into the CIB. */
  postpone_recheck_ms: 2_000,
  /** The interval of a postponement's steps, and its limit if Pacemaker never becomes idle. */
  postpone_step_ms: 500,
  postpone_ms: 300_000,
  /** The maintenance of a postponement ends this long after the supervisor's last step. It must outlast a slow step. */
  maintenance_lease_ms: 60_000,
  maintenance_release_tries: 30,
  /** After guest disk I/O has stalled this long, the primary sends no outdate request. */
  disk_stall_ms: 1_000,
  /** A write of state.json that takes longer counts as failed until it is done. */
  disk_stuck_ms: 5_000,
  /** Wait for the peers' node state attributes while the resource is stopped. */
  peer_states_ms: 3_000,
  /** Poll interval for the VMs in boot_after. */
  boot_order_poll_ms: 2_000,
  /** How long such a VM still counts as up. Its switchover would otherwise fail a promote that is already scheduled. */
  boot_order_grace_ms: 10_000,
  /** Interval for inspecting the disks again while the first start is undecided. */
  candidate_check_ms: 10_000,
  /** How long a start waits for the search for obstacles to a cold boot, and the poll interval while there is one. */
  boot_check_ms: 5_000,
  /** The first and the longest delay after a start or a cold boot that has failed without a visible obstacle. */
  boot_retry_ms: 15_000,
  boot_retry_max_ms: 600_000,
  /** How long a start waits for the background publisher of a probe. */
  publisher_ms: 10_000,
  /** How long a deferred start waits for the promotion of the replica, and its poll interval. */
  deferred_start_ms: 10_000,
  deferred_start_poll_ms: 500,
  /** Poll interval for the obstacle of a failed start, and how long the wait lasts once the cluster shows no failure. */
  start_obstacle_poll_ms: 5_000,
  start_obstacle_forget_ms: 60_000,
  /** Poll interval of a deferred stop, and the consecutive polls without an effect after which it stops the instance. */
  deferred_stop_poll_ms: 2_000,
  deferred_stop_tries: 5,
  /** How long a stop of Pacemaker waits for replicas by default. Pacemaker's unit allows 30 minutes. */
  replica_wait_ms: 600_000,
  /** The same while no node can take a replica, but one runs Corosync and may be restarting Pacemaker. */
  rejoin_wait_ms: 20_000,
  /** The difference between the wall clocks of two nodes from which doctor reports it. */
  clock_offset_s: 5,
  /** Interval for verifying that a node attribute still exists. The score is verified every second time. */
  verify_ms: 30_000,
  /** The least silence after which an armed primary gives its sync link up. A hanging probe of the disks shows by then. */
  link_loss_ms: 1_000,
  /** A disk request that has waited this long postpones that decision. */
  link_loss_disks_ms: 100,
  /** Time for a lost link to reconnect before the primary prepares to run unprotected. */
  reconnect_grace_ms: 300,
  /** Attempts, one per tick, to transfer the fencing constraint. The cluster may still be busy with the switchover. */
  constraint_transfer_tries: 10,
  /** Poll interval while guest output is suspended, and the duration of this fast polling. */
  fencing_poll_ms: 250,
  fencing_fast_poll_for_ms: 30_000,
  /** Interval of the arming steps after a change, the duration of this fast polling, and the interval afterwards. */
  arming_fast_poll_ms: 350,
  arming_fast_for_ms: 5_000,
  arming_poll_ms: 3_000,
  /** How long CIB writes wait when a witness has lost a node. It covers Corosync's default timers and a quorum device. */
  cib_hold_detection_ms: 15_000,
  /** How long they wait after a promotion that preceded the fencing. Pacemaker starts the other promotions meanwhile. */
  cib_hold_promotion_ms: 5_000,
  /** An armed replica that has waited this long for the fencing is worth a warning. */
  late_promotion_ms: 5_000,
  /** How long a promote waits for another node while no fence action is pending, and the interval of that check. */
  blocked_promotion_ms: 1_000,
  /** Interval of the guest's announcements until the old primary is fenced. */
  announce_ms: 2_000,
  /** The pause between two queries for that fencing, while the guest writes to a failover journal. */
  journal_poll_ms: 500,
  /** The same pause for a journal that has outlived its guest. */
  journal_recovery_poll_ms: 1_000,
  /** The pause after a refused merge. Each attempt reads the whole journal. */
  journal_retry_ms: 10_000,
  /** `kemari merge-journal` ends after this time without the cluster or the resource. A restore waits as long for a merge to stop. */
  journal_forget_ms: 60_000,
  /** Age at which a network fault moves the guest. It exceeds the time that the other node needs to publish the same fault. */
  network_grace_ms: 1_500,
  /** The least time that a link must stay up after a fault. With STP's default timers, a switch port forwards after 30 s. */
  network_forwarding_ms: 35_000,
  /** The hold time that each further fault doubles, and the further time without a fault that ends the doubling. */
  network_hold_ms: 10_000,
  network_forget_ms: 300_000,
  /** Age at which a network fault moves the guest even to a link that is in its hold time. */
  network_stays_down_ms: 40_000,
  /** Silence of the primary after which a secondary stops refusing moves, because a failover may follow. */
  network_silence_ms: 750,
  /** How long after a change of the network each tick queries the peer's. Then the intervals for a fault and an isolated bridge. */
  network_fast_for_ms: 10_000,
  network_poll_ms: 3_000,
  network_isolated_poll_ms: 15_000,
  /** Interval for checking that the host's firewall lets the guest's frames pass. */
  firewall_check_ms: 15_000,
  /** Doctor's connection to a sync port. It outlasts two lost SYN segments. */
  port_test_ms: 4_000,
  /** Interval for checking that the replica's QEMU responds, and that the host has what a promotion needs. */
  replica_check_ms: 15_000,
  /** Time from a promotion to the primary's first such check, which would take CPU time from other promotions. */
  primary_check_first_ms: 3_000,
  /** The pause between two checks of the next boot, and the same while there is a finding. */
  next_boot_check_ms: 35_000,
  next_boot_recheck_ms: 8_000,
  /** A longer check of the next start counts as hung. Together with the pause, it stays below a minute. */
  next_boot_answer_ms: 20_000,
  /** The pause between two checks of the CD-ROM images while the guest has no replica. */
  media_unpaired_check_ms: 5_000,
  /** How long the other nodes must lack a CD-ROM image before a primary that has it empties the drive. */
  media_grace_ms: 30_000,
  /** Interval for trying a passphrase again that has failed, if no file has changed. */
  unlock_retry_ms: 60_000,
  /** How long a passed check of a Ceph user's capabilities holds. Each check adds a line to Ceph's audit log. */
  ceph_recheck_ms: 300_000,
  /** Timeout of that check. It ends before the next check of the replica is due. */
  ceph_check_ms: 10_000,
  /** One read of the domain XML, which may be on a network file system that hangs. */
  domain_read_ms: 2_000,
  /** One smartctl call. A failing disk may never answer. */
  smart_ms: 5_000,
  /** How long all VMs of a host share one SMART result, and the number of disks that are checked at once. */
  smart_valid_ms: 300_000,
  smart_concurrency: 4,
  /** One query of the mounted file systems. */
  mounts_ms: 5_000,
  /** Run time and output of one query to QEMU or iproute2. */
  host_probe_ms: 15_000,
  host_probe_bytes: 16 * 1024 * 1024,
  /** One call of xl. Destroying a domain includes freeing its memory. */
  xl_ms: 20_000,
  /** Interval for detecting an orphaned fencing constraint while no guest runs. */
  orphan_check_ms: 10_000,
  /** Maximum consecutive fencing steps. Four lead from creating the constraint to running unprotected. */
  fencing_steps: 8,
  /** How long `kemari fence-peer` waits for an outcome. */
  fence_peer_ms: 60_000,
  /** Duration of the CPU priority boost after a promotion. */
  priority_boost_ms: 1_000,
  /** Poll interval while a promotion waits for fencing confirmation. */
  confirmation_poll_ms: 100,
  /** Interval of the liveness requests to the guest agent, and its limit while the agent does not answer. */
  agent_ping_ms: 10_000,
  agent_ping_max_ms: 120_000,
  /** Wait for the guest agent's reply. Other clients of the socket wait meanwhile. */
  agent_reply_ms: 3_000,
  /** Consecutive unanswered requests after which the guest is reported as unhealthy. */
  agent_misses: 3,
  /** Length of a message in a node attribute or from another node. Only quoted external text can exceed it. */
  message_characters: 4_096,
  /** The publication of a long exit reason. It must fit in `action_margin_ms`. */
  publish_reason_ms: 1_000,
  /** Time from the recovery of protection to the deletion of degraded monitor entries, and between further attempts. */
  degraded_settle_ms: 10_000,
  degraded_check_ms: 30_000,
  /** First and longest interval of the check of the resource's settings in the CIB. The interval doubles each time. */
  cib_settings_first_ms: 5_000,
  cib_settings_max_ms: 300_000,
  /** Interval of the checks of a probe's record until a reload supersedes it, and the tries to find a pending probe. */
  probe_record_ms: 2_000,
  probe_record_tries: 5,
  /** Length of a syslog line, lines queued for syslog, and the run time of one logger(1) call. */
  syslog_line_characters: 800,
  syslog_backlog_lines: 200,
  syslog_ms: 500,
  /** Open connections to the metrics server, and how long one may be idle. */
  metrics_connections: 32,
  metrics_idle_ms: 30_000,
  /** Samples that `kemari top` keeps for each VM, which is more than a terminal has columns. */
  top_samples: 600,
  /** A reload's wait for the supervisor. Pacemaker starts no failover meanwhile. */
  reload_ms: 15_000,
  /** Default timeout of an action. */
  action_ms: 60_000,
  /** Time reserved for an action to clean up and exit before Pacemaker kills it. */
  action_margin_ms: 3_000,
  /** Margin between the supervisor's deadline and that of the waiting action. */
  answer_ms: 1_000,
} as const;
