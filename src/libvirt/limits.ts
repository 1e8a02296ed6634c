/** The limits of one libvirt connection. docs/reference/libvirt.md states those that a client can reach. */
export const libvirtLimits = {
  /** One packet from the client. A longer one closes the connection. */
  packet_bytes: 1024 * 1024,
  /** One string or byte array in a request. */
  string_bytes: 256 * 1024,
  /** The entries of one list in a request. */
  list_entries: 1024,
  /** Calls in progress. The server reads no further request until one completes. */
  calls: 16,
  /** Event subscriptions. */
  subscriptions: 256,
  /** Console streams, and the input that each may queue for the guest. */
  streams: 16,
  stream_input_bytes: 1024 * 1024,
  /** Output that the client has not read. More closes the connection. */
  backlog_bytes: 16 * 1024 * 1024,

  /** How long one reading of the supervisors or the counters answers all calls. */
  local_valid_ms: 250,
  /** The same for the cluster status. A change on this node ends it early. */
  cluster_valid_ms: 5_000,
  /** Poll interval for events, and while a call waits for Pacemaker. */
  poll_ms: 1_000,
  /** Reading a file that may be on a network file system. */
  file_ms: 2_000,
  /** How long start, destroy and migrate wait for Pacemaker. */
  transition_ms: 180_000,
  /** A guest agent command. Other clients of the agent's socket wait meanwhile. */
  agent_default_ms: 5_000,
  agent_max_ms: 60_000,
} as const;
