// Lists the files that `check-next-boot.ts` reads, so that the supervisor can skip a check whose inputs are unchanged.
import { dirname } from 'node:path';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { selfCommand } from '../common/self-command.js';
import { qemuOf, STORAGE_DAEMON } from '../config/engine-spec.js';
import { linuxBridgesOf } from '../config/port-support.js';
import { tpmInputs } from '../config/tpm-file.js';
import { secretFilesOf } from '../domain/disk-source.js';
import type { Vm } from '../domain/vm.js';
import { systemBios, videoBios } from '../host/bios.js';
import type { HostProbes } from '../host/probes.js';
import { CIB_FILE } from '../pacemaker/configuration-time.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { parameterFile } from '../pacemaker/workarounds/parameter-record.js';
import { settingsFile } from '../state/settings-record.js';
import type { StartInputs } from '../state/start-inputs.js';
import { installedFiles } from './check-start.js';

/** The list covers the answers of these probes. */
const COVERED: readonly string[] = [
  'capabilities',
  'cpus',
  'bridges',
  'flashSize',
] satisfies (keyof HostProbes)[];

/** @param onUncovered called when a check uses a probe whose answer can change although no listed file does */
export function watchedProbes(probes: HostProbes, onUncovered: () => void): HostProbes {
  return new Proxy(probes, {
    get(target, name: keyof HostProbes) {
      if (!COVERED.includes(name)) onUncovered();
      return target[name];
    },
  });
}

export function listStartInputs(
  vm: Vm,
  values: ParameterValues,
  paths: ResourcePaths,
  env: Environment,
): StartInputs {
  const images = vm.disks.flatMap((disk) => [disk, ...(disk.backing ?? [])]);
  const files = [
    ...[...selfCommand(), ...installedFiles(env), qemuOf(vm), STORAGE_DAEMON, systemBios(), videoBios()],
    ...[values.config, values.key, ...values.monitor_scripts, ...values.host_scripts],
    ...[vm.firmware, vm.kernel, vm.initrd, vm.nvram?.path, vm.nvram?.template],
    ...(vm.tpm ? tpmInputs(vm.tpm) : []),
    ...vm.cdroms.map(({ medium }) => medium),
    ...vm.disks.flatMap(secretFilesOf),
    ...[paths.launch, paths.spec, paths.media_record, CIB_FILE],
    ...[parameterFile(paths.run_dir), settingsFile(paths.run_dir)],
  ];
  const written = [
    ...images.map(({ source }) => (source.kind === 'local' ? source.path : undefined)),
    vm.console_log === undefined ? undefined : dirname(vm.console_log),
    // The answer of `cpus` depends on the accelerator.
    '/dev/kvm',
    // Unlike /sys/class/net, this directory always shows the caller's network namespace.
    ...linuxBridgesOf(vm).map((bridge) => `/proc/sys/net/ipv4/conf/${bridge}`),
  ];
  const known = (list: readonly (string | undefined)[]): string[] => [
    ...new Set(list.filter((path) => path !== undefined)),
  ];
  return { files: known(files), written: known(written) };
}
