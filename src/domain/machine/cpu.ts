import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { matching, numberAttribute, ON_OFF, qemuName, requiredNumber, wholeNumber } from '../values.js';
import type { Topology, Vm } from '../vm.js';

const ONLINE_MAX = 64;
/** More vCPUs need an IOMMU for interrupt remapping. */
const POSSIBLE_MAX = 255;
/** A checkpoint does not contain the state of nested guests. */
export const NESTING = ['svm', 'vmx'];
/** Features that depend on vmx or svm. An expanded host-model lists them. */
const NESTING_DETAIL =
  /^(vmx-.*|npt|lbrv|svm-lock|nrip-save|tsc-scale|vmcb-clean|flushbyasid|decodeassists|pause-filter|pfthreshold|avic|v-vmsave-vmload|vgif|vnmi|svme-addr-chk)$/;
/** The preload library hides these from the guest. QEMU keeps the flags, so that a running guest's state still loads. */
const ASYNC_PAGE_FAULTS = /^kvm[-_]asyncpf([-_](int|vmexit))?$|^kvm[-_]pv[-_]enforce[-_]cpuid$/;
/** libvirt knows these features, but QEMU has no property for them. */
const UNKNOWN_TO_QEMU = ['cmt', 'mbm_total', 'mbm_local', 'osxsave', 'ospke', 'pconfig'];

function readFeature(feature: ElementReader, { isBasic }: Platform): string[] {
  const name = qemuName(feature, feature.required('name', 'aes'), 'aes');
  const policy = feature.choice('policy', ['require', 'force', 'optional', 'disable', 'forbid']);
  if (name === undefined || UNKNOWN_TO_QEMU.includes(name)) return [];
  if (!isBasic && NESTING_DETAIL.test(name)) return [];
  if (policy === 'disable' || policy === 'forbid') return [`${name}=off`];
  if (NESTING.includes(name)) feature.adapt('nested-virtualization', ['name']);
  else if (policy === 'optional') feature.adapt('host-cpu-detail', ['name', 'policy']);
  else if (name === 'invtsc' && !isBasic) feature.adapt('invariant-tsc', ['name']);
  else {
    if (ASYNC_PAGE_FAULTS.test(name)) feature.adapt('async-page-faults', ['name']);
    return [`${name}=on`];
  }
  return [];
}

/**
 * The enabled features without which the guest must not start. libvirt's default policy is `require`.
 * A basic domain has none, because version 0.1.0 starts it without them.
 */
function requiredFeatures(
  cpu: ElementReader | undefined,
  flags: readonly string[],
  { isBasic }: Platform,
): string[] {
  if (!cpu || isBasic || cpu.attribute('check') === 'none') return [];
  return cpu
    .children('feature')
    .filter((feature) => (feature.attribute('policy') ?? 'require') === 'require')
    .map((feature) => feature.attribute('name') ?? '')
    .filter((name) => flags.includes(`${name}=on`) && !flags.includes(`${name}=off`));
}

function readAddressWidth(width: ElementReader | undefined): string[] {
  // With host-passthrough, and on RHEL, QEMU would otherwise replace the value with the host's.
  if (width?.attribute('mode') === 'emulate')
    return ['host-phys-bits=off', `phys-bits=${requiredNumber(width, 'bits', [32, 52], 40) ?? ''}`];
  width?.omit('host-cpu-detail', ['mode']);
  return [];
}

function readModel(cpu: ElementReader | undefined): string[] {
  const mode = cpu?.choice('mode', ['custom', 'host-passthrough', 'maximum', 'host-model']);
  if (mode === 'host-model' || mode === 'maximum') cpu?.refuse('host-model', ['mode']);
  if (cpu?.choice('match', ['exact', 'strict', 'minimum']) === 'minimum')
    cpu.adapt('host-cpu-detail', ['match']);
  if (cpu?.choice('migratable', ON_OFF) === 'off') cpu.adapt('invariant-tsc', ['migratable']);
  cpu?.choice('check', ['none', 'partial', 'full']);
  const model = cpu?.child('model');
  if (mode !== undefined && mode !== 'custom') {
    if (mode === 'host-passthrough') model?.adapt('no-effect');
    model?.skipRest();
    return ['host'];
  }
  if (!model) return ['qemu64'];
  model.choice('fallback', ['forbid', 'allow']);
  const vendor = matching(model, model.attribute('vendor_id'), /^[\w.+-]{12}$/, '12 letters or digits');
  return [qemuName(model, model.text(), 'Skylake-Server') ?? '', ...(vendor ? [`vendor=${vendor}`] : [])];
}

function readTopology(element: ElementReader, possible: number | undefined): Topology {
  const count = (name: string): number => numberAttribute(element, name, [1, POSSIBLE_MAX]) ?? 1;
  numberAttribute(element, 'clusters', [1, 1]);
  const topology = {
    sockets: count('sockets'),
    dies: count('dies'),
    cores: count('cores'),
    threads: count('threads'),
  };
  const product = topology.sockets * topology.dies * topology.cores * topology.threads;
  if (possible !== undefined && product !== possible)
    element.invalid(`describes ${product} vCPUs, but <vcpu> has ${possible}: make them equal`);
  return topology;
}

/** Reads <vcpu> and <cpu>. `flags` are the CPU flags that other elements ask for. */
export function readCpu(
  domain: ElementReader,
  platform: Platform,
  flags: readonly string[],
): Pick<Vm, 'vcpus' | 'max_vcpus' | 'topology' | 'cpu' | 'required_cpu_features'> {
  const vcpu = domain.child('vcpu');
  if (vcpu?.choice('placement', ['static', 'auto']) === 'auto') vcpu.adapt('host-tuning', ['placement']);
  const limit = vcpu?.attribute('current') === undefined ? ONLINE_MAX : POSSIBLE_MAX;
  const possible = vcpu ? wholeNumber(vcpu, vcpu.text(), 'the number', [1, limit]) : 1;
  const online =
    numberAttribute(vcpu, 'current', [1, Math.min(possible ?? ONLINE_MAX, ONLINE_MAX)]) ?? possible;

  const cpu = domain.child('cpu');
  const features = (cpu?.children('feature') ?? []).flatMap((feature) => readFeature(feature, platform));
  const required = requiredFeatures(cpu, features, platform);
  const noNesting = NESTING.map((name) => `${name}=off`).filter((flag) => !features.includes(flag));
  const topology = cpu?.child('topology');
  // libvirt defaults to one socket per vCPU. QEMU's default depends on the machine type.
  const defaultTopology = platform.isBasic
    ? undefined
    : { sockets: possible ?? 1, dies: 1, cores: 1, threads: 1 };
  return {
    vcpus: online ?? 1,
    max_vcpus: online === possible ? undefined : possible,
    topology: topology ? readTopology(topology, possible) : defaultTopology,
    cpu: [
      ...readModel(cpu),
      ...noNesting,
      ...features,
      ...readAddressWidth(cpu?.child('maxphysaddr')),
      ...flags,
    ].join(','),
    ...(required.length > 0 && { required_cpu_features: required }),
  };
}
