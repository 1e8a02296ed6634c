// The records from which the libvirt server describes a running guest.
import { writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { readConfigFile } from '../config/read-config.js';
import { blankPasswords } from '../domain/blank-passwords.js';
import type { Vm } from '../domain/vm.js';
import { readRecord } from './read-record.js';

const definitionRecord = v.object({
  /** The domain XML with which the instance started, without display passwords. */
  xml: v.string(),
  /** The target names of the disks, in the order of the engine's disk numbers. */
  disks: v.array(v.string()),
});

const runningMachine = v.object({
  type: v.string(),
  memory_mib: v.number(),
  vcpus: v.number(),
  max_vcpus: v.nullish(v.number()),
  topology: v.nullish(v.record(v.string(), v.number())),
  interfaces: v.array(v.object({ mac: v.string(), model: v.string(), tap: v.string() })),
});
export type RunningMachine = v.InferOutput<typeof runningMachine>;

/** Reads only what it needs, so that it accepts the engine.json of any release. */
const specRecord = v.object({
  machine: v.object({ ...runningMachine.entries, vnc: v.nullish(v.object({ address: v.string() })) }),
});

export interface RunningDefinition extends Partial<v.InferOutput<typeof definitionRecord>> {
  readonly machine: RunningMachine;
  readonly vnc_address: string | undefined;
}

const definitionFile = ({ run_dir }: ResourcePaths): string => `${run_dir}/definition.json`;
/** The engine writes the hardware of its current QEMU, which it may have adopted from the primary. */
const machineFile = ({ run_dir }: ResourcePaths): string => `${run_dir}/machine.json`;

export async function recordDefinition(paths: ResourcePaths, config: string, vm: Vm): Promise<void> {
  const xml = blankPasswords(await readConfigFile(config), config);
  const record = { xml, disks: vm.disks.map(({ name }) => name) };
  await writeFile(definitionFile(paths), `${JSON.stringify(record)}\n`, { mode: 0o600 });
}

/** A starting instance has only engine.json. @returns undefined if the instance has stopped */
export async function readRunningDefinition(paths: ResourcePaths): Promise<RunningDefinition | undefined> {
  const [spec, definition, machine] = await Promise.all([
    readRecord(paths.spec, specRecord),
    readRecord(definitionFile(paths), definitionRecord),
    readRecord(machineFile(paths), runningMachine),
  ]);
  return spec && { ...definition, machine: machine ?? spec.machine, vnc_address: spec.machine.vnc?.address };
}
