//! The engine's limits, buffer sizes and timeouts.

use std::time::Duration;

use crate::wire::limits::STAGING_RETAINED_BYTES;

/// Maximum number of peers. A Corosync cluster has at most 32 nodes.
pub const PEERS_MAX: usize = 31;
/// Delay before reconnecting after an unexpected node answered.
pub const WRONG_PEER_BACKOFF: Duration = Duration::from_secs(1);
/// How long the supervisor may be disconnected before it is respawned.
pub const SUPERVISOR_ABSENCE_MAX: Duration = Duration::from_secs(1);
/// Minimum interval between supervisor respawns.
pub const RESPAWN_BACKOFF: Duration = Duration::from_secs(10);
/// Maximum number of extra QEMU arguments from the domain XML.
pub const QEMU_ARGUMENTS_MAX: usize = 64;
/// Maximum length of one such argument.
pub const QEMU_ARGUMENT_MAX_BYTES: usize = 1024;
/// Guest page size that the tracker, the wire and the replica use.
pub const PAGE_BYTES: usize = 4096;
/// Largest guest that is accepted (MiB).
pub const MEMORY_MAX_MIB: u32 = 1 << 20;
/// The initial capacity of the staging area, in pages.
pub const STAGING_PAGES: usize = 4096;
/// Maximum configurable size of the output buffer.
pub const HOLD_MAX_BYTES: usize = 256 << 20;
/// Multiple of the epoch size limit that a guest may dirty while the link is down. The epoch cannot end until the link
/// returns, and the guest is then paused while all of it is sent.
pub const FROZEN_EPOCHS: u64 = 16;
/// Maximum number of dirty pages in an epoch of an idle guest. A quarter of the epoch size limit applies if that is less.
pub const IDLE_PAGES_MAX: u64 = 1024;
/// Maximum interval between dirty-page scans of an active guest. An epoch can exceed its size limit by the pages dirtied in
/// one interval.
pub const SCAN_INTERVAL_MAX: Duration = Duration::from_millis(10);
/// Minimum interval between dirty-page scans.
pub const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Buffer sizes that the data path maps at startup. Only the simulator, which starts thousands of engines per
/// second, uses less than [`Sizes::FULL`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// The initial capacity of the staging area, in pages.
    pub staging_pages: usize,
    /// How long a smaller part of the staging area must suffice before it returns the rest.
    pub staging_kept: Duration,
    /// Largest device state.
    pub device_state_bytes: usize,
    /// The least number of pages in the primary's delta cache; a power of two.
    pub delta_cache_pages: usize,
    /// Pages that the initial sync sends between polls for guest packets.
    pub initial_sync_chunk_pages: usize,
    /// Staging memory that the secondary maps before the first transaction.
    pub assembly_bytes: usize,
    /// Consecutive slow acks after which the link counts as distant.
    pub distant_acks: u32,
    /// Pages in one request of the scrub.
    pub scrub_pages: usize,
    /// Pages of a checkpoint that one thread encodes at a time.
    pub batch_pages: usize,
    /// A checkpoint with this many pages outside the delta cache creates block digests.
    pub scattered_pages: usize,
    /// The size from which an epoch is copied while the guest runs. Below it, the second scan and the pages that change meanwhile
    /// delay the output by more than the pause gains.
    pub pre_copy_pages: usize,
    /// The most that a buffer grows between two checks of the node's memory.
    pub growth_step_bytes: usize,
    /// A checkpoint omits the data of a TCP connection that has more payload than this in it.
    pub bulk_bytes: usize,
    /// The disk blocks that a secondary keeps for references. They must cover the reads of an epoch and its overshoot.
    pub window_blocks: u32,
}

impl Sizes {
    /// The production sizes.
    pub const FULL: Self = Self {
        staging_pages: STAGING_PAGES,
        staging_kept: Duration::from_secs(20),
        device_state_bytes: DEVICE_STATE_MAX_BYTES,
        delta_cache_pages: DELTA_CACHE_PAGES,
        initial_sync_chunk_pages: INITIAL_SYNC_CHUNK_PAGES,
        assembly_bytes: STAGING_RETAINED_BYTES,
        distant_acks: 32,
        scrub_pages: crate::wire::limits::MAX_SCRUB_PAGES,
        batch_pages: 128,
        scattered_pages: 32,
        pre_copy_pages: 2048,
        growth_step_bytes: 4 << 20,
        bulk_bytes: 64 << 10,
        window_blocks: 14 << 10,
    };

    /// Returns the sizes for a guest with `pages` pages of RAM.
    #[must_use]
    pub fn for_guest(self, pages: usize) -> Self {
        let share = (pages / DELTA_CACHE_RAM_SHARE).clamp(1, DELTA_CACHE_MAX_PAGES);
        Self {
            delta_cache_pages: self.delta_cache_pages.max(1 << share.ilog2()),
            ..self
        }
    }
}

/// How long an answer about the node's memory is reused. It comes from several files, which are too slow to read at each checkpoint.
pub const MEMORY_ANSWER_LIFETIME: Duration = Duration::from_secs(1);
/// The period after which a quiet engine returns its unused memory.
pub const QUIET_PERIOD: Duration = Duration::from_secs(10);
/// The most CPU time that a quiet engine uses in that period. An idle one uses a tenth of it.
pub const QUIET_CPU_TIME: Duration = Duration::from_millis(400);
/// How long a secondary that needs a resync refuses its primary. The supervisor usually enters solo mode much sooner.
pub const RESYNC_REFUSAL_TIME: Duration = Duration::from_secs(10);
/// An ack is slow if it takes this much longer than the transfer of its checkpoint. A faster one takes about as long as a pause,
/// so a second checkpoint would gain nothing.
pub const SLOW_ACK: Duration = Duration::from_millis(2);
/// The most output of an epoch that a second checkpoint may overlap. That checkpoint carries the output again.
pub const OVERLAP_OUTPUT_BYTES: usize = 64 << 10;
/// The least number of pages in the primary's delta cache, which allows sending only the changed bytes.
pub const DELTA_CACHE_PAGES: usize = 2048;
/// The delta cache of a larger guest takes at most this fraction (1/N) of its RAM size.
const DELTA_CACHE_RAM_SHARE: usize = 64;
/// The most pages in the delta cache.
const DELTA_CACHE_MAX_PAGES: usize = 1 << 16;
/// Capacity of the device state pipe while the engine captures guest RAM. One page is the kernel's minimum. The device state
/// of any PC is larger.
pub const DEVICE_STATE_GATE_BYTES: usize = 4096;
/// Capacity of that pipe after the RAM capture, until a larger device state has been read.
pub const DEVICE_STATE_PIPE_BYTES: usize = 128 << 10;
/// Largest device state of a guest.
pub const DEVICE_STATE_MAX_BYTES: usize = crate::wire::limits::MAX_DEVICE_STATE;
/// Pages that the secondary applies between checks for a due heartbeat.
pub const APPLY_TURN_PAGES: u32 = 4096;
/// Pages that the initial sync sends between polls for guest packets.
pub const INITIAL_SYNC_CHUNK_PAGES: usize = 256;
/// Send buffer size at both ends of the guest's network socket. QEMU drops unsent packets at every pause.
pub const NET_SOCKET_BYTES: usize = 4 << 20;
/// Maximum number of NICs per guest.
pub const INTERFACES_MAX: usize = kemari_guest_clock::INTERFACES;
/// Maximum number of tagged VLANs per NIC. A promotion writes announcements and queries for each.
pub const TRUNK_VLANS_MAX: usize = 256;
/// Maximum number of further source addresses per NIC. One round of their announcements fits in the queue of a TAP device.
pub const GUEST_ADDRESSES_MAX: usize = 512;
/// Idle time after which such an address needs no announcement. Switches usually forget it after 5 to 30 minutes.
pub const GUEST_ADDRESS_AGE: Duration = Duration::from_hours(1);
/// How long the network may return the guest's own frames to it, from a hairpin port or from the former primary.
pub const GUEST_ADDRESS_ECHO: Duration = Duration::from_secs(1);
/// Minimum interval between two lists of those addresses on the sync link.
pub const GUEST_ADDRESSES_INTERVAL: Duration = Duration::from_millis(250);
/// Interval in which the network watch handles link events and looks for a dead `nft`. It limits the rate of inspections.
pub const PORT_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Delay after a failed inspection or repair of a port.
pub const PORT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of the inspections without a link event, for Open vSwitch and for LACP.
pub const PORT_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Largest packet from the guest or the TAP device: a 64 KiB GSO packet plus headers ([`crate::support::interfaces`]).
pub const PACKET_MAX_BYTES: usize = 65_600;
/// Packets forwarded or released per event loop iteration.
pub const PACKETS_PER_TURN: usize = 64;
/// Bytes forwarded to the guest between checks that its socket is writable. A writable socket is at most a quarter full
/// (`unix_writable()`, `net/unix/af_unix.c`). Small packets occupy five times their length.
pub const INGRESS_BURST_BYTES: usize = 512 << 10;
const _: () = assert!(5 * (INGRESS_BURST_BYTES + PACKET_MAX_BYTES) < NET_SOCKET_BYTES / 4 * 3);
/// Minimum interval between those checks while the socket is full. Draining a quarter of the socket takes much longer.
pub const INGRESS_POLL_INTERVAL: Duration = Duration::from_micros(500);
/// Largest inbound packet that is mirrored to the secondary.
pub const MIRRORED_PACKET_MAX_BYTES: usize = 16 << 10;
/// Size of each inbound packet buffer on the secondary: one for each of two epochs, and the failover ingress buffer.
pub const MIRRORED_INPUTS_MAX_BYTES: usize = 256 << 10;
/// Idle time after which the secondary considers the primary unresponsive. Raised to at least three maximum epoch ages.
pub const PRIMARY_SILENCE: Duration = Duration::from_millis(350);
/// Minimum interval between reactions to an unresponsive primary, because a bridge floods traffic after an FDB flush.
pub const FDB_FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum retention time in the failover ingress buffer. Packets may stay up to twice as long.
pub const INGRESS_BUFFER_AGE: Duration = Duration::from_secs(10);
/// Send queue size above which inbound packets are not mirrored to the secondary.
pub const MIRRORING_BACKLOG_MAX_BYTES: usize = 1 << 20;
/// The guest's run time between two checkpoints while its output matches, unless the configured limit is longer.
pub const COMPARE_EPOCH_AGE: Duration = Duration::from_secs(2);
/// Maximum number of packets that wait for the follower.
pub const COMPARE_CANDIDATES_MAX: usize = 4096;
/// Send queue size above which the follower gets no more input. The queue may hold a whole checkpoint.
pub const COMPARE_BACKLOG_MAX_BYTES: usize = 32 << 20;
/// Maximum number of disks per guest.
pub const DISKS_MAX: usize = 16;
/// Longest serial number of a virtio disk.
pub const SERIAL_MAX_BYTES: usize = 20;
/// Longest serial number of a SCSI disk. QEMU truncates that of an IDE disk itself.
pub const SCSI_SERIAL_MAX_BYTES: usize = 36;
/// Entries in each of `machine.devices`, `machine.options` and `machine.cdroms`.
pub const LAYOUT_ENTRIES_MAX: usize = 128;
/// Properties of one QEMU device or option.
pub const PROPERTIES_MAX: usize = 32;
/// Size of the disk write buffer. When it is full, guest writes block until a checkpoint is acknowledged.
pub const DISK_HOLD_BYTES: usize = 64 << 20;
/// Bookkeeping overhead charged for each buffered write.
pub const DISK_ENTRY_BYTES: usize = 128;
/// Largest NBD read or write. This is the protocol's default for clients that do not negotiate block sizes.
pub const DISK_REQUEST_MAX_BYTES: u32 = 32 << 20;
/// Concurrent requests per disk. Matches the limit of QEMU's NBD client.
pub const DISK_WORKERS: usize = 16;
/// The smallest disk request that goes to the secondary's window ahead of its checkpoint. Each one costs wake-ups on both nodes.
pub const DISK_BULK_MIN_BYTES: usize = 32 << 10;

/// Concurrent writes during the writeback of an epoch.
pub const DISK_WRITERS: usize = 8;
/// Largest read buffer that an NBD worker keeps for reuse.
pub const DISK_READ_KEPT_BYTES: usize = 1 << 20;
/// Size of the NBD server's receive buffer.
pub const DISK_RECEIVE_BYTES: usize = 64 << 10;
/// Write size for emulating write-zeroes on a backend that lacks it.
pub const DISK_ZEROES_BYTES: usize = 1 << 20;
/// Longest write-zeroes or discard operation on a backend. A slow device completes it within [`COPY_STUCK_AFTER`].
pub const DISK_CLEAR_BYTES: u64 = 128 << 20;
/// The flushes in one batch of a failover journal. During the merge, a guest's write waits for up to two batches.
pub const JOURNAL_BATCH_FLUSHES: u64 = 16;
/// The size at which a batch of a failover journal ends without a flush.
pub const JOURNAL_BATCH_BYTES: usize = 8 << 20;
/// The number of backups of a disk that can be the base of an incremental backup. Each needs a bitmap of up to 512 KiB.
pub const BACKUPS_RECORDED: usize = 8;
/// Longest delay of a guest's write for a slow disk. The guest must not time out while no checkpoint is possible.
pub const DISK_DELAY_MAX: Duration = Duration::from_secs(1);
/// The usual time from the start of a pause until the vCPUs have stopped. A delayed disk request completes only then, because the
/// guest would otherwise add further requests to the epoch.
pub const VCPU_STOP_TIME: Duration = Duration::from_micros(600);
/// How long a failed read of a replicated disk waits for the supervisor to fail over. All guest output waits too.
pub const DISK_FAILOVER_WAIT: Duration = Duration::from_secs(5);
/// The least time between the starts of two such waits, so that a bad disk does not stall a guest that cannot fail over.
pub const DISK_FAILOVER_WAIT_INTERVAL: Duration = Duration::from_mins(1);
/// The limit of each request that `rbd` sends to Ceph before a promotion.
pub const RBD_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Grace period between SIGINT and SIGKILL for a storage daemon.
pub const STORAGE_DAEMON_END: Duration = Duration::from_secs(10);
/// Read size during a disk resync.
pub const COPY_PIECE_BYTES: u64 = 4 << 20;
/// Size of a resync batch, which is sent and stored as a unit.
pub const COPY_BATCH_BYTES: u64 = 8 << 20;
/// The most that one batch of a resync or a backup covers, including holes.
pub const COPY_SPAN_BYTES: u64 = 16 << 30;
/// Maximum number of unconfirmed resync batches.
pub const COPY_AHEAD: usize = 4;
/// Stall timeout of a disk replica. On expiry the whole replica is dropped, because guest output waits for its disks.
pub const COPY_STUCK_AFTER: Duration = Duration::from_secs(5);
/// The least time between two resyncs for read errors of the secondary, so that a bad disk does not keep the guest unprotected.
pub const DISK_REPAIR_INTERVAL: Duration = Duration::from_mins(10);
/// How long the close of a disk replica lets a background read end. A storage daemon can then exit cleanly.
pub const BACKGROUND_READ_GRACE: Duration = Duration::from_millis(200);
/// Retry interval for a failed disk write.
pub const DISK_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a flush that follows no write still reaches the disks of both hosts, to reveal a dead or hung one.
pub const DISK_IDLE_FLUSH_INTERVAL: Duration = Duration::from_secs(5);
/// Interval for clearing obsolete dirty bits in the bitmap files.
pub const BITMAP_CLEAN_INTERVAL: Duration = Duration::from_secs(30);
/// How long a demotion waits beyond its deadline for the ack of a first checkpoint.
pub const FIRST_ACK_GRACE: Duration = Duration::from_millis(50);
/// Minimum time between two sync points of the replicated disks. Each costs both hosts one flush of a bitmap file.
pub const SYNC_POINT_INTERVAL: Duration = Duration::from_secs(1);

/// How often the sample of a replicated disk gains entries while the disk is written.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The entries that it gains each time. Each can later make one write wait for a flush of the bitmap file.
pub const SAMPLE_ENTRIES_PER_INTERVAL: usize = 2;
/// Interval at which a secondary makes an NFS server recall the delegations on the shared disks.
pub const DELEGATION_RECALL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum unsent disk data while guest RAM is being sent. The remainder is sent with the guest paused.
pub const COPY_REST_BYTES: u64 = 64 << 20;
/// Maximum number of options in an NBD handshake. QEMU needs four.
pub const NBD_OPTIONS_MAX: u32 = 32;
/// Largest NBD option: a 4096-byte export name plus the other fields.
pub const NBD_OPTION_MAX_BYTES: u32 = 4352;
/// Disk I/O timeout, after which the guest fails over. It exceeds the failover time of a storage array.
pub const DISK_IO_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a change of medium may take until it is applied. A resize has no limit, because it may zero a large range.
pub const MEDIUM_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the guest has to unlock the tray of a CD-ROM drive.
pub const TRAY_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between two requests to open a locked tray.
pub const TRAY_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time from disk takeover to promotion. The supervisor persists its own state in between.
pub const PROMOTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for QEMU's answer to one command.
pub const QMP_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for swtpm's answer to one command. The generation of an RSA key can take seconds.
pub const TPM_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval for checking that the swtpm of a waiting QEMU answers.
pub const TPM_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Size of the TPM state file. Each half holds one state, and that of libtpms 0.9 has less than 200 KiB.
pub const TPM_FILE_BYTES: usize = 512 << 10;
/// Longest wait for a QEMU to start and to hand over its userfaultfd.
pub const QEMU_START_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait for one step of xl. Xen needs about a second for each GiB of a domain.
pub const XL_TIMEOUT: Duration = Duration::from_secs(600);
/// Interval at which the primary asks Xen whether its domain has shut down or has begun to use PV interfaces.
pub const XEN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between two reads of Xen's dirty log that only measure an epoch. Each read pauses the domain briefly.
pub const XEN_COUNT_INTERVAL: Duration = Duration::from_millis(50);
/// How long a booting Xen guest has to announce that it takes suspend requests. It then gets them anyway.
pub const SUSPEND_FEATURE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the event loop waits for a Xen guest to suspend itself. The request then stays pending, and the loop continues.
pub const SUSPEND_WAIT: Duration = Duration::from_secs(3);
/// The age at which a pending suspend request is repeated. Linux gives up on a busy task after 20 s.
pub const SUSPEND_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a Xen guest may postpone a save before the save fails. This covers the start of its PV drivers during a boot.
pub const POSTPONED_SAVE_TIMEOUT_MS: u32 = 60_000;
/// Delay before the next attempt to save a guest that was not ready.
pub const SAVE_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long the primary waits for a test restore. The peer may have to start QEMU first.
pub const TEST_RESTORE_TIMEOUT: Duration = Duration::from_secs(90);
/// Delay after a failed test restore, because each attempt costs a full initial sync.
pub const TEST_RESTORE_BACKOFF: Duration = Duration::from_secs(30);
/// QMP read size. QEMU's packets are much smaller.
pub const QMP_READ_BYTES: usize = 16 << 10;
/// Longest line from QEMU.
pub const QMP_LINE_MAX_BYTES: usize = 1 << 20;
/// Timeout for connecting to the peer and completing the handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Additional time for a connection with `rdma`. If RoCE packets are lost, Linux needs several seconds to fall back to TCP.
pub const SMC_SETUP_TIMEOUT: Duration = Duration::from_secs(12);
/// Maximum concurrent handshakes, counted separately for peer addresses and other addresses.
pub const HANDSHAKES_MAX: usize = 8;
/// Maximum handshakes per second, counted separately for peer addresses and other addresses. A peer makes four attempts per
/// second. A handshake costs 0.5 ms of CPU time.
pub const HANDSHAKES_PER_SECOND: usize = 20;
/// Minimum interval between log messages for the same connection error.
pub const ERROR_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of distinct errors tracked in that interval.
pub const ERROR_KINDS_MAX: usize = 16;
/// Maximum data read and discarded while a connection is rejected.
pub const DISCARD_MAX_BYTES: usize = 128 << 10;
/// Maximum size of a sync key file. A normal one has 119 bytes.
pub const KEY_FILE_MAX_BYTES: u64 = 4096;
/// Idle time after which each side of the link sends a heartbeat.
pub const LINK_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// Idle time after which the peer is considered lost. It is below Pacemaker's monitor interval (5 s), so the next monitor
/// reports the loss.
pub const PEER_SILENCE: Duration = Duration::from_secs(3);
/// Idle time after which the peer is suspected to have failed. This only prompts the supervisor to query the cluster.
pub const PEER_QUIET: Duration = Duration::from_millis(600);
/// Timeout for a secondary that reports it is still applying a transaction. Sized for a large guest's RAM at 1 GB/s.
pub const APPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two attempts to reach the peer.
pub const REDIAL_PAUSE: Duration = Duration::from_millis(250);
/// How long a solo primary dials only the node that holds its base. A spare node needs a full copy of RAM and disks.
pub const BASE_HOLDER_WAIT: Duration = Duration::from_secs(3);
/// Pause between two attempts to replace an established link after its settings have changed.
pub const RELINK_PAUSE: Duration = Duration::from_secs(1);
/// Output buffer fill level at which the guest is paused. The remaining space must fit the packets that QEMU has queued.
pub const HOLD_HIGH_WATER_PERCENT: usize = 50;
/// How long the old primary forwards inbound packets after a switchover.
pub const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum delay of a switchover while role reversal is prepared for a small guest. The guest keeps running.
pub const SWAP_PREPARATION_BASE: Duration = Duration::from_secs(15);
/// The same delay as a multiple of the ack timeout. The longer one applies.
pub const SWAP_PREPARATION_ACK_TIMEOUTS: u32 = 5;
/// The further delay for each GiB of guest RAM. Setting up dirty tracking takes about a third of it.
pub const SWAP_PREPARATION_PER_GIB: Duration = Duration::from_millis(250);
/// Timeout for sending the outdate notice when a secondary stops.
pub const OUTDATE_NOTICE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum plausible transit time of a transaction.
pub const TRANSIT_MAX: Duration = Duration::from_secs(60);
/// Maximum wall-clock offset at which two hosts count as synchronized.
pub const HOST_CLOCKS_AGREE: Duration = Duration::from_millis(500);
/// Number of transactions used to estimate that offset.
pub const HOST_CLOCKS_REMEMBERED: usize = 16;
/// Window over which the guest's paused share is measured.
pub const PAUSED_SHARE_WINDOW: Duration = Duration::from_secs(5);
/// Number of samples in that window.
pub const PAUSED_SHARE_SAMPLES: usize = 64;
/// Time allowed between the first error caused by a QEMU crash and the kernel's exit notification.
pub const QEMU_EXIT_GRACE: Duration = Duration::from_millis(100);
/// The same time for a QEMU that is known to be exiting. The kernel frees its page tables before the notification.
pub const QEMU_EXIT_MAX: Duration = Duration::from_secs(5);
/// Maximum sleep of the data thread, so that a hung thread can be distinguished from an idle one.
pub const HEARTBEAT: Duration = Duration::from_millis(500);
/// Regions that one pagemap scan can report. The kernel allocates this many on each call.
pub const SCAN_REGIONS: usize = 128;
/// A pause shares the protection and the copy of more than this many runs of pages with its helper threads.
pub const SHARED_MIN_RUNS: usize = 256;
/// Pages write-protected per call when tracking starts. A call takes 5 ms and may block guest writes.
pub const REARMED_AT_ONCE_PAGES: usize = 1 << 14;
/// Memory mappings reserved for QEMU out of the kernel's per-process limit. QEMU typically uses about a thousand.
pub const QEMU_MAPPINGS: usize = 8192;

// The secondary must accept the largest transaction: a full output buffer, the packets queued in QEMU at the pause, a length
// prefix per packet, and the device state.
const _: () = assert!(
    (HOLD_MAX_BYTES + 2 * NET_SOCKET_BYTES) / 8 * 9 + crate::wire::limits::MAX_DEVICE_STATE
        <= crate::wire::limits::STAGING_SLACK_BYTES
);
const _: () = assert!(PEER_SILENCE.as_millis() >= 8 * LINK_HEARTBEAT_INTERVAL.as_millis());
const _: () = assert!(PEER_SILENCE.as_secs() < 5);
const _: () = assert!(PEER_QUIET.as_millis() >= 2 * LINK_HEARTBEAT_INTERVAL.as_millis());

/// Ports for automatic VNC allocation, which correspond to displays 0 to 99.
pub const VNC_PORTS: std::ops::RangeInclusive<u16> = 5900..=5999;
