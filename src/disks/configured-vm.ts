// Reads the configuration of a VM for a command that Pacemaker does not run.
import { resourceOfArgument } from '../actions/context.js';
import { AgentError, quote } from '../common/error.js';
import { enginePath, pathsOf, type Environment, type ResourcePaths } from '../common/paths.js';
import { locateStores } from '../config/device-store.js';
import { readVm } from '../config/read-config.js';
import { replicatedDisks } from '../config/replicated-disks.js';
import type { DiskStorage } from '../domain/disk-source.js';
import type { Vm } from '../domain/vm.js';
import { withTexts } from '../pacemaker/parameter-texts.js';
import { readParameters, type ParameterValues } from '../pacemaker/parameters.js';
import { cloneIdOf, vmResources } from '../pacemaker/resources.js';
import { cib, nodeName } from '../pacemaker/tools.js';
import { parametersInEffect } from './parameters-in-effect.js';

export interface NamedDisk extends DiskStorage {
  /** The target name in the domain XML, `nvram` or `tpm`. */
  readonly name: string;
  readonly read_only: boolean;
  readonly is_replicated: boolean;
}

export interface ConfiguredVm {
  readonly paths: ResourcePaths;
  readonly node: string;
  /** The ID of the resource's clone, for the commands in remedies. */
  readonly clone: string;
  /** The environment of an OCF action on this node, with the parameter values in effect. */
  readonly env: Environment;
  readonly values: ParameterValues;
  readonly vm: Vm;
  /** In the order of the engine's disk numbers. */
  readonly disks: readonly NamedDisk[];
}

/** The path of the engine's executable. */
export function engineOf({ env }: ConfiguredVm): string {
  return enginePath(env);
}

/** @throws AgentError not-permitted */
export function requireRoot(command: string): void {
  if (process.geteuid?.() !== 0) throw new AgentError('not-permitted', `run kemari ${command} as root`);
}

/** @throws AgentError if the cluster does not answer, or the resource or its domain XML is missing or invalid */
export async function readConfiguredVm(argument: string, given: Environment): Promise<ConfiguredVm> {
  const paths = pathsOf(resourceOfArgument(argument, given), given);
  const [configuration, node] = await Promise.all([cib(), nodeName()]);
  const found = vmResources(configuration).find(({ id }) => id === paths.resource);
  if (!found)
    throw new AgentError('refused', `the cluster has no VM ${quote(paths.resource)}: see pcs resource`);
  const configured: Environment = {
    ...given,
    ...Object.fromEntries([...found.parameters].map(([name, value]) => [`OCF_RESKEY_${name}`, value])),
    OCF_RESOURCE_INSTANCE: paths.resource,
    OCF_RESKEY_CRM_meta_on_node: node,
  };
  const env = withTexts(configured, await parametersInEffect(paths, configured, configuration));
  const values = readParameters(env);
  const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  const clone = cloneIdOf(configuration, found);
  return { paths, node, clone, env, values, vm, disks: await namedDisks(vm, values) };
}

async function namedDisks(vm: Vm, values: ParameterValues): Promise<NamedDisk[]> {
  const replicated = replicatedDisks(vm, values);
  const disks = vm.disks.map((disk): NamedDisk => ({ ...disk, is_replicated: replicated.has(disk.name) }));
  const stores = (await locateStores(vm, values)).map(({ name, path, format, mode }): NamedDisk => {
    return {
      name,
      source: { kind: 'local', path },
      format,
      read_only: false,
      is_replicated: mode === 'replicated',
    };
  });
  return [...disks, ...stores];
}
