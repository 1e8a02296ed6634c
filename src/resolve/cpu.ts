import { AgentError } from '../common/error.js';
import { find, findAll } from '../common/xml.js';
import type { CpuModel, HostCpus } from '../host/qemu.js';
import { emulatorOf } from './emulator.js';
import { attempt, type Resolver } from './resolution.js';

/**
 * A guest needs these flags to mitigate CPU vulnerabilities, and most named models omit them. The host's other extra
 * flags are left out, because each one would have to be present on the peer too.
 */
const MITIGATIONS = [
  'spec-ctrl',
  'stibp',
  'ssbd',
  'md-clear',
  'pcid',
  'ibpb',
  'amd-stibp',
  'amd-ssbd',
  'virt-ssbd',
];

/** Nested virtualization is always off, so its flags do not count. */
function featureCount({ features }: CpuModel): number {
  return [...features].filter((name) => !name.startsWith('vmx')).length;
}

/** The 64-bit model with the most features. Under KVM, models of the host's vendor come first. */
function bestModel({ accelerator, maximum, runnable }: HostCpus): CpuModel | undefined {
  const vendorRank = ({ vendor }: CpuModel) => Number(accelerator === 'kvm' && vendor === maximum.vendor);
  return runnable
    .filter(({ features }) => features.has('lm'))
    .sort(
      (one, other) =>
        vendorRank(other) - vendorRank(one) ||
        featureCount(other) - featureCount(one) ||
        (one.name < other.name ? -1 : 1),
    )[0];
}

/** Replaces mode='host-model' and mode='maximum' with a named model that this host can run. */
export const resolveCpu: Resolver = async (domain, result, host) => {
  const cpu = find(domain, 'cpu');
  const mode = cpu?.attributes.get('mode');
  if (!cpu || (mode !== 'host-model' && mode !== 'maximum')) return;
  const fail = (reason: string): void => {
    result.failed(cpu, 'host-model', `cannot resolve CPU mode '${mode}': ${reason}`);
  };
  const cpus = await attempt(host.cpus(emulatorOf(domain), domain.attributes.get('type') === 'kvm'));
  if (cpus instanceof AgentError) {
    fail(`${cpus.message}; install QEMU or run kemari import`);
    return;
  }
  const best = bestModel(cpus);
  if (!best) {
    fail("this host can run no named 64-bit model; use mode='host-passthrough'");
    return;
  }
  cpu.setAttribute('mode', 'custom');
  cpu.setAttribute('match', 'exact');
  cpu.removeAttribute('migratable');
  find(cpu, 'vendor')?.remove();
  (find(cpu, 'model') ?? cpu.addChild('model')).setText(best.name);
  const explicit = findAll(cpu, 'feature').map(({ attributes }) => attributes.get('name'));
  const added = MITIGATIONS.filter(
    (name) => cpus.maximum.features.has(name) && !best.features.has(name) && !explicit.includes(name),
  );
  for (const name of added) {
    const feature = cpu.addChild('feature');
    feature.setAttribute('policy', 'require');
    feature.setAttribute('name', name);
  }
  const how = cpus.accelerator === 'kvm' ? 'with KVM' : 'in emulation (no KVM)';
  result.changed(
    cpu,
    `resolved CPU mode '${mode}' to ${[best.name, ...added].join(' +')}, the best model that this host runs ${how}; every node must use the same model`,
  );
};

/** The guest reboots for its move to Kemari anyway, so a change of its CPU costs nothing at the import. */
export const warnOfPassthrough: Resolver = (domain, result) => {
  const cpu = find(domain, 'cpu');
  if (cpu?.attributes.get('mode') !== 'host-passthrough') return;
  result.warn(
    cpu,
    "with CPU mode 'host-passthrough', a kernel or microcode update that changes a CPU flag leaves the guest unprotected until a cold boot; write mode='host-model' and import again with --force",
  );
};
