/** The timers and size limits of the witness protocol. */
export const witnessLimits = {
  /** One datagram, with its key id and authentication code. The largest message has about 300 bytes. */
  datagram_bytes: 512,
  /** Tickets for each key. A VM needs one at a time. */
  tickets: 4096,
  /** When the table is full, a ticket that no node has used for this long makes room. */
  ticket_idle_ms: 60_000,
  /** Interval of a node's heartbeats, and of the repetitions of a request. */
  beat_ms: 200,
  /** The witness grants an early claim when it has heard only the claimant for this long. */
  silence_ms: 800,
  /** Wait for a reply. */
  reply_ms: 600,
  /** Consecutive requests without a reply after which a node disarms. */
  unanswered_requests: 2,
  /** A node disarms if the witness has not heard its peer for this long, although the sync link works. */
  unheard_ms: 2_000,
  /** A witness whose clock falls behind by more than this may have been reverted to a snapshot. */
  lost_time_ms: 1_000,
  /** Tolerated difference between the clock rates of two hosts. */
  clock_drift: 0.001,
} as const;
