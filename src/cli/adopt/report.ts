// The JSON lines between `kemari adopt` or `kemari release` and `kemari relay-survey`.
import * as v from 'valibot';
import { durableState } from '../../state/durable-state.js';

/** What a node needs for the checks of an adoption. */
const candidate = v.object({
  /** The imported domain XML. */
  xml: v.string(),
  qemu_commandline: v.boolean(),
  /** A node refuses a request of another revision, because the sender could not read its reply. */
  revision: v.literal(2),
  /** The files whose digests the report includes. */
  files: v.array(v.string()),
  /** The sync address of each node, with a port that no VM uses. */
  endpoints: v.array(v.object({ node: v.string(), address: v.string(), port: v.number() })),
});
export type Candidate = v.InferOutput<typeof candidate>;

export const surveyRequest = v.object({
  node: v.string(),
  resource: v.string(),
  domain: v.object({ name: v.string(), uuid: v.string() }),
  /** Absent for a release. */
  candidate: v.optional(candidate),
});
export type SurveyRequest = v.InferOutput<typeof surveyRequest>;

const libvirtDomain = v.object({
  name: v.string(),
  /** As `virsh domstate` prints it. */
  state: v.string(),
  is_persistent: v.boolean(),
  autostarts: v.boolean(),
  /** `virsh undefine` would have to discard these. */
  attachments: v.array(v.picklist(['managed-save', 'snapshot', 'checkpoint'])),
});
export type LibvirtDomain = v.InferOutput<typeof libvirtDomain>;

export const SHUT_OFF = 'shut off';

const place = v.object({
  /** The mount point that holds the path, or would hold it. */
  mount: v.string(),
  /** No other host can mount that file system at the same time. */
  is_local: v.boolean(),
  free_bytes: v.nullable(v.number()),
});
export type Place = v.InferOutput<typeof place>;

const diskReport = v.object({
  ...place.entries,
  /** Null if the path does not exist. */
  found: v.nullable(
    v.object({
      is_file: v.boolean(),
      is_on_drbd: v.boolean(),
      /** See DiskFacts. */
      identity: v.nullable(v.string()),
      bytes: v.number(),
      allocated_bytes: v.number(),
      /** The space that a copy needs. It includes the data of the base images. */
      copy_bytes: v.number(),
      is_blank: v.boolean(),
    }),
  ),
});
export type DiskReport = v.InferOutput<typeof diskReport>;

const hostReport = v.object({
  /** What the host lacks for the VM. Each message ends with its remedy. */
  problems: v.array(v.string()),
  available_mib: v.nullable(v.number()),
  /** The engine's description of the machine. Null if `problems` has the reason. */
  probe: v.nullable(v.string()),
  /** The writable disks with a local path, by target name. */
  disks: v.record(v.string(), diskReport),
  /** The digests of the requested files that exist, by path. */
  files: v.record(v.string(), v.string()),
  /** Where each requested file is or would be, by path. A missing file has 0 bytes. */
  places: v.record(v.string(), v.object({ ...place.entries, bytes: v.number() })),
  /** The UEFI variables and the TPM state that a guest has written, unless they are on a network or cluster file system. */
  stores: v.array(v.object({ path: v.string(), mount: v.string() })),
});
export type HostReport = v.InferOutput<typeof hostReport>;

const copiesReport = v.object({
  /** The VM has a replicated disk or device store, so only one node may have its newest state. */
  is_replicated: v.boolean(),
  has_disk_data: v.boolean(),
  /** The node's own copies that have data. */
  paths: v.array(v.string()),
  /** A resync has not finished. */
  is_inconsistent: v.boolean(),
  is_restoring: v.boolean(),
  /** A disk that was replaced or modified outside Kemari. */
  changed_disk: v.nullable(v.string()),
  /** Kemari's records of the VM, and the saved definition, in the order in which to remove them. */
  records: v.array(v.string()),
});
export type CopiesReport = v.InferOutput<typeof copiesReport>;

const nodeReport = v.object({
  libvirt: v.nullable(libvirtDomain),
  /** A process of the Kemari resource runs on the node. */
  is_active: v.boolean(),
  durable: v.nullable(durableState),
  /** Present for an adoption. */
  host: v.optional(hostReport),
  /** Present for a release. */
  copies: v.optional(copiesReport),
});
export type NodeReport = v.InferOutput<typeof nodeReport>;

export const surveyReply = v.union([nodeReport, v.object({ error: v.string() })]);

export type AdoptReport = NodeReport & { readonly node: string; readonly host: HostReport };
export type ReleaseReport = NodeReport & { readonly node: string; readonly copies: CopiesReport };
