// Queries an installed QEMU over QMP. Each query runs a short-lived process without a machine.
import { constants } from 'node:fs';
import { access, readFile, stat } from 'node:fs/promises';
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError, quote } from '../common/error.js';
import { limits } from '../common/limits.js';

export type Accelerator = 'kvm' | 'tcg';

/** The QEMU of a domain without <emulator>. */
export const DEFAULT_EMULATOR = '/usr/bin/qemu-system-x86_64';

const machineTypes = v.array(v.object({ name: v.string(), alias: v.optional(v.string()) }));
const cpuDefinitions = v.array(
  v.object({
    name: v.string(),
    'alias-of': v.optional(v.string()),
    'migration-safe': v.optional(v.boolean()),
    'unavailable-features': v.optional(v.array(v.string())),
  }),
);
const namedItems = v.array(v.object({ name: v.string() }));
const expansion = v.object({ model: v.object({ props: v.record(v.string(), v.unknown()) }) });
const reply = v.pipe(v.string(), v.parseJson(), v.object({ id: v.number(), return: v.unknown() }));

export interface QemuCapabilities {
  readonly machines: v.InferOutput<typeof machineTypes>;
  readonly cpu_models: ReadonlySet<string>;
  /** Every property that `-cpu` accepts, including the feature flags and their aliases. */
  readonly cpu_properties: ReadonlySet<string>;
  /** The device types. Distributions omit some from their builds. */
  readonly devices: ReadonlySet<string>;
}

export interface CpuModel {
  readonly name: string;
  readonly vendor: string;
  readonly features: ReadonlySet<string>;
}

export interface HostCpus {
  readonly accelerator: Accelerator;
  /** Everything that the accelerator can offer to a guest. */
  readonly maximum: CpuModel;
  /** The migration-safe models that lack no feature on this host. */
  readonly runnable: readonly CpuModel[];
}

async function query<T>(
  emulator: string,
  accelerator: Accelerator,
  commands: readonly object[],
  schema: v.GenericSchema<unknown, T>,
): Promise<T> {
  const requests = [
    { execute: 'qmp_capabilities' },
    ...commands.map((command, id) => ({ ...command, id })),
    { execute: 'quit' },
  ];
  const options = ['-machine', `none,accel=${accelerator}`, '-nodefaults', '-no-user-config'];
  const qemu = execa(emulator, [...options, '-display', 'none', '-qmp', 'stdio'], {
    reject: false,
    timeout: limits.host_probe_ms,
    killSignal: 'SIGKILL',
    maxBuffer: limits.host_probe_bytes,
  });
  // Keep stdin open: QEMU discards queued commands at end of file.
  qemu.stdin.write(requests.map((request) => `${JSON.stringify(request)}\n`).join(''));
  const result = await qemu;
  const fail = (cause: string) =>
    new AgentError('missing-requirement', `failed to query <emulator> ${emulator} (${quote(cause)})`);
  if (result.failed)
    throw fail(result.timedOut ? 'timed out' : (result.code ?? (result.stderr || 'it exited with an error')));
  const replies = result.stdout.split('\n').flatMap((line) => {
    const parsed = v.safeParse(reply, line);
    return parsed.success ? [parsed.output.return] : [];
  });
  const parsed = v.safeParse(schema, replies);
  if (!parsed.success || replies.length !== commands.length) throw fail('it is not an x86-64 QEMU');
  return parsed.output;
}

/** @throws AgentError missing-requirement if the emulator does not answer. */
export async function queryCapabilities(emulator: string): Promise<QemuCapabilities> {
  const [machines, models, cpuProperties, devices] = await query(
    emulator,
    await usableAccelerator(),
    [
      { execute: 'query-machines' },
      { execute: 'query-cpu-definitions' },
      { execute: 'qom-list-properties', arguments: { typename: 'max-x86_64-cpu' } },
      { execute: 'qom-list-types', arguments: { implements: 'device' } },
    ],
    v.tuple([machineTypes, cpuDefinitions, namedItems, namedItems]),
  );
  return {
    machines,
    cpu_models: new Set(models.map(({ name }) => name)),
    cpu_properties: new Set(cpuProperties.map(({ name }) => name)),
    devices: new Set(devices.map(({ name }) => name)),
  };
}

export interface InstalledQemu {
  readonly path: string;
  readonly version: { readonly major: number; readonly minor: number; readonly micro: number };
  /** Includes the aliases. */
  readonly machine_types: readonly string[];
}

/** @throws AgentError missing-requirement if the emulator does not answer. */
export async function queryInstalledQemu(): Promise<InstalledQemu> {
  const path = (await installedEmulator()) ?? DEFAULT_EMULATOR;
  const version = v.object({ major: v.number(), minor: v.number(), micro: v.number() });
  const [{ qemu }, machines] = await query(
    path,
    'tcg',
    [{ execute: 'query-version' }, { execute: 'query-machines' }],
    v.tuple([v.object({ qemu: version }), machineTypes]),
  );
  return {
    path,
    version: qemu,
    machine_types: machines.flatMap(({ name, alias }) => [name, alias ?? []].flat()),
  };
}

/** Whether QEMU plans to remove a machine type. Reads the help, because Xen's QEMU cannot run without a domain. Never throws. */
export async function isMachineDeprecated(emulator: string, type: string): Promise<boolean> {
  const options = { reject: false, stdin: 'ignore', timeout: limits.host_probe_ms } as const;
  const { stdout } = await execa(emulator, ['-machine', 'help'], options);
  return stdout.split('\n').some((line) => line.startsWith(`${type} `) && line.includes('(deprecated)'));
}

/** The version and the distribution's build. @throws AgentError missing-requirement if the emulator does not answer. */
export async function queryVersion(emulator: string): Promise<string> {
  const numbers = v.object({ major: v.number(), minor: v.number(), micro: v.number() });
  const schema = v.tuple([v.object({ qemu: numbers, package: v.string() })]);
  const [{ qemu, package: build }] = await query(emulator, 'tcg', [{ execute: 'query-version' }], schema);
  return `${qemu.major}.${qemu.minor}.${qemu.micro}${build === '' ? '' : ` (${build.trim()})`}`;
}

/** @throws AgentError missing-requirement if the emulator does not answer. */
export async function queryCpus(
  emulator: string,
  wantsKvm: boolean,
  best = usableAccelerator,
): Promise<HostCpus> {
  const accelerator = wantsKvm ? await best() : 'tcg';
  const [definitions] = await query(
    emulator,
    accelerator,
    [{ execute: 'query-cpu-definitions' }],
    v.tuple([cpuDefinitions]),
  );
  // The meaning of an alias may depend on the machine type, so only versioned models qualify.
  const names = definitions
    .filter((model) => model['migration-safe'] === true && model['alias-of'] === undefined)
    .filter((model) => model['unavailable-features']?.length === 0)
    .map(({ name }) => name);
  const expand = (under: Accelerator, models: readonly string[]) =>
    query(
      emulator,
      under,
      models.map((name) => ({
        execute: 'query-cpu-model-expansion',
        arguments: { type: 'static', model: { name } },
      })),
      v.array(expansion),
    );
  const expansions = await expand(accelerator, [...names, 'max']);
  // Under KVM, QEMU gives every model the host's vendor. A build without TCG cannot tell the models' own vendors.
  const emulated = accelerator === 'kvm' ? await expand('tcg', names).catch(() => []) : [];
  const modelAt = (name: string, index: number): CpuModel => {
    const props = expansions[index]?.model.props ?? {};
    const features = new Set(Object.keys(props).filter((key) => props[key] === true));
    return { name, vendor: String((emulated[index]?.model.props ?? props)['vendor']), features };
  };
  return { accelerator, maximum: modelAt('max', names.length), runnable: names.map(modelAt) };
}

/** Applies the engine's rule (native/src/guest/accel.rs): /dev/kvm may exist on a CPU that cannot run guests. */
async function usableAccelerator(): Promise<Accelerator> {
  try {
    await access('/dev/kvm', constants.R_OK | constants.W_OK);
    return /^flags.* (vmx|svm)( |$)/m.test(await readFile('/proc/cpuinfo', 'utf8')) ? 'kvm' : 'tcg';
  } catch {
    return 'tcg';
  }
}

export async function isExecutable(path: string): Promise<boolean> {
  try {
    await access(path, constants.X_OK);
    return (await stat(path)).isFile();
  } catch {
    return false;
  }
}

/** The distribution's QEMU, if it is installed. */
export async function installedEmulator(canRun = isExecutable): Promise<string | undefined> {
  for (const path of [DEFAULT_EMULATOR, '/usr/libexec/qemu-kvm']) if (await canRun(path)) return path;
  return undefined;
}
