import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { matching, numberAttribute, ON_OFF, sizeMib } from '../values.js';
import type { QemuOption } from '../vm.js';
import { globalOption, type Settings } from './settings.js';

/** Hyper-V enlightenments that map to the CPU flag hv-NAME. */
const ENLIGHTENMENTS = [
  'relaxed',
  'vapic',
  'vpindex',
  'runtime',
  'reset',
  'frequencies',
  'tlbflush',
  'ipi',
  'avic',
  'xmm_input',
];
const SPINLOCK_RETRIES_LEAST = 4095;

/** A feature element without a state is on. */
function stateOf(feature: ElementReader | undefined): 'on' | 'off' | undefined {
  return feature && (feature.choice('state', ON_OFF) ?? 'on');
}

function flag(name: string, value: string | undefined): string[] {
  return value === undefined ? [] : [`${name}=${value}`];
}

function readSynic(hyperv: ElementReader): string[] {
  const stimer = hyperv.child('stimer');
  const isOn = (feature: ElementReader | undefined): boolean => stateOf(feature) === 'on';
  const isDirect = isOn(stimer?.child('direct'));
  return [
    ...(isOn(hyperv.child('synic')) ? ['hv-synic=on'] : []),
    ...(isOn(stimer) ? ['hv-stimer=on', ...(isDirect ? ['hv-stimer-direct=on'] : [])] : []),
  ];
}

function readHyperv(hyperv: ElementReader | undefined, { hardwareVersion }: Platform): string[] {
  if (!hyperv) return [];
  if ((hyperv.attribute('mode') ?? 'custom') !== 'custom') hyperv.refuse('hyperv-passthrough', ['mode']);
  const flags = ENLIGHTENMENTS.filter((name) => stateOf(hyperv.child(name)) === 'on').map(
    (name) => `hv-${name.replace('_', '-')}=on`,
  );
  if (stateOf(hyperv.child('tlbflush')?.child('extended')) === 'on') flags.push('hv-tlbflush-ext=on');
  if (hardwareVersion >= 4) flags.push(...readSynic(hyperv));
  const spinlocks = hyperv.child('spinlocks');
  const retries = numberAttribute(spinlocks, 'retries', [SPINLOCK_RETRIES_LEAST, 0xffff_ffff]);
  if (stateOf(spinlocks) === 'on')
    flags.push(`hv-spinlocks=0x${(retries ?? SPINLOCK_RETRIES_LEAST).toString(16)}`);
  const vendor = hyperv.child('vendor_id');
  const id =
    vendor && matching(vendor, vendor.attribute('value'), /^[\w.+-]{1,12}$/, 'at most 12 letters or digits');
  return [...flags, ...(stateOf(vendor) === 'on' ? flag('hv-vendor-id', id) : [])];
}

function readCpuFlags(features: ElementReader, platform: Platform): string[] {
  const { isBasic } = platform;
  const kvm = features.child('kvm');
  const apic = features.child('apic');
  if (isBasic) apic?.skipRest();
  return [
    ...flag('kvm-pv-eoi', isBasic ? undefined : apic?.choice('eoi', ON_OFF)),
    ...flag('kvm-pv-unhalt', stateOf(features.child('pvspinlock'))),
    ...flag('pmu', stateOf(features.child('pmu'))),
    ...flag('kvm-poll-control', stateOf(kvm?.child('poll-control'))),
    ...flag('kvm-pv-ipi', stateOf(kvm?.child('pv-ipi'))),
    ...(stateOf(kvm?.child('hidden')) === 'on' ? ['kvm=off'] : []),
    ...readHyperv(features.child('hyperv'), platform),
  ];
}

function readSmm(smm: ElementReader | undefined, isSecure: boolean): QemuOption[] {
  const state = stateOf(smm) ?? (isSecure ? 'on' : undefined);
  if (isSecure && state === 'off')
    smm?.invalid("is off, but <loader secure='yes'> needs it: write state='on'");
  const tseg = sizeMib(smm?.child('tseg'), [0, 4095], 'MiB');
  const options: QemuOption[] = state ? [{ name: 'machine', properties: { smm: state } }] : [];
  if (isSecure) options.push(globalOption('cfi.pflash01', 'secure', 'on'));
  if (tseg !== undefined) options.push(globalOption('mch', 'extended-tseg-mbytes', String(tseg)));
  return options;
}

/** `isSecure`: the firmware has a secure variable store. */
export function readFeatures(domain: ElementReader, platform: Platform, isSecure: boolean): Settings {
  const features = domain.child('features');
  const options = readSmm(features?.child('smm'), isSecure);
  if (!features?.child('acpi')) {
    // Enabling ACPI would rename the guest's interfaces, for example from enp0s3 to ens3.
    (features ?? domain).adapt('no-acpi');
    options.push({ name: 'machine', properties: { acpi: 'off' } });
  }
  if (!features) return { options };
  if (stateOf(features.child('ps2')) === 'off')
    options.push({ name: 'machine', properties: { i8042: 'off' } });
  const vmport = features.child('vmport');
  if (stateOf(vmport) === 'on') vmport?.adapt('minor-device');
  const hasCoreInfo = stateOf(features.child('vmcoreinfo')) === 'on';
  return {
    options,
    cpuFlags: readCpuFlags(features, platform),
    devices: hasCoreInfo ? [{ driver: 'vmcoreinfo', properties: {} }] : [],
  };
}
