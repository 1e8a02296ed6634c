// The storage and the I/O limits of a disk in engine.json. A secret appears only as the path of its file.
import * as v from 'valibot';
import { IO_DIRECTIONS, IO_UNITS } from '../domain/vm.js';

const text = v.optional(v.string());
const server = { host: v.string(), port: v.number() };
const auth = v.optional(v.strictObject({ user: v.string(), secret: v.string() }));

const image = {
  source: v.variant('kind', [
    v.strictObject({ kind: v.literal('local'), path: v.string() }),
    v.strictObject({ kind: v.literal('nbd'), ...server, export: v.string() }),
    v.strictObject({
      kind: v.literal('rbd'),
      monitors: v.array(v.strictObject(server)),
      pool: v.string(),
      namespace: text,
      image: v.string(),
      snapshot: text,
      config: text,
      auth,
    }),
    v.strictObject({
      kind: v.literal('iscsi'),
      portal: v.strictObject(server),
      target: v.string(),
      lun: v.number(),
      initiator: v.string(),
      auth,
    }),
  ]),
  format: v.picklist(['raw', 'qcow2']),
  encryption: v.optional(v.strictObject({ secret: v.string() })),
};

export const diskStorageSpec = {
  ...image,
  backing: v.optional(v.array(v.strictObject({ ...image, ends_chain: v.optional(v.boolean()) }))),
};

export const ioLimitsSpec = v.strictObject({
  rates: v.array(
    v.strictObject({
      direction: v.picklist(IO_DIRECTIONS),
      unit: v.picklist(IO_UNITS),
      per_s: v.number(),
      burst: v.optional(v.strictObject({ per_s: v.number(), length_s: v.number() })),
    }),
  ),
  operation_bytes: v.optional(v.number()),
  group: text,
});
