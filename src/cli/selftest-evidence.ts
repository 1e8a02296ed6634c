// Collects what `kemari doctor` needs to know about the last selftest.
import type { Environment } from '../common/paths.js';
import type { HostEvidence } from '../doctor/examine-host.js';
import type { SelftestEvidence } from '../doctor/examine-selftest.js';
import { installedEmulator } from '../host/qemu.js';
import { currentVersions, isSameSetup, readPasses } from '../selftest/record.js';

/** One entry for each emulator and accelerator of this host's VMs. Without a VM, the installed QEMU counts. */
export async function collectSelftestEvidence(
  { vms, kvm_problem }: Pick<HostEvidence, 'vms' | 'kvm_problem'>,
  env: Environment,
): Promise<SelftestEvidence[]> {
  const installed = vms.length === 0 ? await installedEmulator() : undefined;
  const users =
    installed === undefined
      ? vms.flatMap(({ qemu }) => qemu ?? [])
      : [{ emulator: installed, wants_kvm: true, config: undefined }];
  const setups = users
    .map(({ wants_kvm, ...rest }) => ({ ...rest, accel: wants_kvm && kvm_problem === null ? 'kvm' : 'tcg' }))
    .filter((one, index, all) => all.findIndex((other) => isSameSetup(one, other)) === index);
  const passes = await readPasses(env);
  const evidence = setups.map(async (setup) => {
    // The check of the domain reports an emulator that does not run.
    const current = await currentVersions(setup.emulator).catch(() => undefined);
    return current ? [{ ...setup, current, last: passes.find((one) => isSameSetup(one, setup)) }] : [];
  });
  return (await Promise.all(evidence)).flat();
}
