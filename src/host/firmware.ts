// Lists the installed UEFI builds from QEMU's firmware descriptors (docs/interop/firmware.json in QEMU).
import { constants } from 'node:fs';
import { open, readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';

/** A file in a later directory replaces the file of the same name. An empty file therefore disables a build. */
const DIRECTORIES = ['usr/share/qemu/firmware', 'etc/qemu/firmware'];

/** Kemari runs raw flash images that keep the code and the variables in separate files. */
const rawImage = v.object({ filename: v.string(), format: v.literal('raw') });
const descriptor = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    'interface-types': v.pipe(v.array(v.string()), v.includes('uefi')),
    mapping: v.object({ device: v.literal('flash'), executable: rawImage, 'nvram-template': rawImage }),
    targets: v.array(v.object({ architecture: v.string(), machines: v.array(v.string()) })),
    features: v.array(v.string()),
  }),
);

export interface Firmware {
  readonly loader: string;
  readonly template: string;
  /** The size of the variable store that the loader was built for. */
  readonly nvram_bytes: number;
  /** Patterns such as `pc-q35-*`. */
  readonly machines: readonly string[];
  readonly features: readonly string[];
}

/** The usable builds, in order of priority. */
export async function listFirmware(root: string): Promise<Firmware[]> {
  const files = new Map<string, string>();
  for (const directory of DIRECTORIES.map((path) => join(root, path)))
    for (const name of await readdir(directory).catch(() => []))
      if (name.endsWith('.json')) files.set(name, join(directory, name));
  const sorted = [...files].sort(([one], [other]) => (one < other ? -1 : 1));
  const builds = await Promise.all(sorted.map(([, file]) => readDescriptor(root, file)));
  return builds.filter((build) => build !== undefined);
}

async function readDescriptor(root: string, file: string): Promise<Firmware | undefined> {
  const parsed = v.safeParse(descriptor, await readFile(file, 'utf8').catch(() => ''));
  if (!parsed.success) return undefined;
  const { mapping, targets, features } = parsed.output;
  const [loader, template] = [mapping.executable.filename, mapping['nvram-template'].filename];
  const nvram_bytes = await flashSize(join(root, template));
  if (nvram_bytes === undefined || (await flashSize(join(root, loader))) === undefined) return undefined;
  const machines = targets.flatMap((target) => (target.architecture === 'x86_64' ? target.machines : []));
  return { loader, template, nvram_bytes, machines, features };
}

const QCOW2_MAGIC = 0x514649fb;
const QCOW2_SIZE_OFFSET = 24;

/** The guest-visible size of a raw or qcow2 flash image, or undefined if the file cannot be read. */
export async function flashSize(path: string): Promise<number | undefined> {
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch(() => undefined);
  if (!file) return undefined;
  try {
    const status = await file.stat();
    if (!status.isFile()) return undefined;
    const { buffer } = await file.read(Buffer.alloc(QCOW2_SIZE_OFFSET + 8));
    return buffer.readUInt32BE() === QCOW2_MAGIC
      ? Number(buffer.readBigUInt64BE(QCOW2_SIZE_OFFSET))
      : status.size;
  } finally {
    await file.close();
  }
}
