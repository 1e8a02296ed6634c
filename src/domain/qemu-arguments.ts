import { isPrintable } from '../common/printable.js';
import { excerpt, type ElementReader } from './element-reader.js';

/**
 * Arguments are checked against allow lists, because each QEMU release adds options and many of them bypass output commit.
 * `-only-migratable` is not enough: a device without a state description (`edu`) passes it and loses its state.
 * A device is listed if `-dump-vmstate` shows its state or it has none (`pvpanic`), and it has no memory and no back end.
 */
export const DEVICES: readonly string[] = [
  'i6300esb',
  'ib700',
  'pvpanic',
  'pvpanic-pci',
  'vmcoreinfo',
  'usb-tablet',
  'usb-mouse',
  'usb-kbd',
  'usb-hub',
  'qemu-xhci',
  'nec-usb-xhci',
  'usb-ehci',
  'piix3-usb-uhci',
  'virtio-tablet-pci',
  'virtio-keyboard-pci',
  'virtio-mouse-pci',
  'pcie-root-port',
  'pcie-pci-bridge',
  'pci-bridge',
];

/** Address properties only. Other properties may name a back end. */
const DEVICE_PROPERTIES: readonly string[] = [
  'id',
  'bus',
  'addr',
  'port',
  'multifunction',
  'chassis',
  'chassis_nr',
  'slot',
  'ioport',
  'p2',
  'p3',
];

/** `file` is excluded: the nodes compare only the arguments. */
const SMBIOS_PROPERTIES: readonly string[] = [
  'type',
  'vendor',
  'version',
  'date',
  'release',
  'uefi',
  'manufacturer',
  'product',
  'serial',
  'uuid',
  'sku',
  'family',
  'asset',
  'location',
  'value',
];

/** `pause` and `debug` would leave the guest stuck but powered on. */
const WATCHDOG_ACTIONS: readonly string[] = ['reset', 'shutdown', 'poweroff', 'inject-nmi', 'none'];

/** Chipset properties that do not affect replication. */
export const GLOBALS: readonly string[] = [
  'ICH9-LPC.disable_s3',
  'ICH9-LPC.disable_s4',
  'ICH9-LPC.noreboot',
  'PIIX4_PM.disable_s3',
  'PIIX4_PM.disable_s4',
  'mc146818rtc.lost_tick_policy',
  'kvm-pit.lost_tick_policy',
];

type Property = readonly [name: string, value: string];

/** QEMU's `get_opt_name_value()`: commas are doubled in a value, and the name of the first one may be left out. */
function properties(value: string, first: string): readonly Property[] {
  return value
    .replaceAll(',,', '\0')
    .split(',')
    .map((part, index) => {
      const at = part.indexOf('=');
      const whole = part.replaceAll('\0', ',');
      if (at >= 0) return [part.slice(0, at), part.slice(at + 1).replaceAll('\0', ',')];
      return index === 0 ? [first, whole] : [whole, 'on'];
    });
}

/** @returns the problem with an option's value and its remedy, if there is one. */
type Check = (value: string) => string | undefined;

/** The allowed options. Each takes a value. */
const OPTIONS: Readonly<Record<string, Check>> = {
  device(value) {
    const [[name, kind] = ['', ''], ...more] = properties(value, 'driver');
    if (name !== 'driver' || !DEVICES.includes(kind))
      return `has the device "${excerpt(kind)}", whose state or output Kemari cannot protect: write one of ${DEVICES.join(', ')}`;
    return checkNames('a device', DEVICE_PROPERTIES, more);
  },
  fw_cfg(value) {
    const given = properties(value, 'name');
    const names = given.filter(([name]) => name === 'name').map(([, text]) => text);
    const isKnown = given.every(([name]) => name === 'name' || name === 'string');
    return isKnown && names.length === 1 && names[0]?.startsWith('opt/') === true
      ? undefined
      : `has "${excerpt(value)}": write name=opt/NAME,string=TEXT; a file might differ between the nodes`;
  },
  smbios: (value) => checkNames('-smbios', SMBIOS_PROPERTIES, properties(value, 'type')),
  rtc(value) {
    const isKnown = properties(value, 'base').every(
      ([name, text]) =>
        (name === 'base' && /^(utc|\d{4}-\d\d-\d\d(T\d\d:\d\d:\d\d)?)$/.test(text)) ||
        (name === 'driftfix' && ['none', 'slew'].includes(text)),
    );
    return isKnown
      ? undefined
      : `has "${excerpt(value)}": write base=utc or a date, and driftfix=none or slew`;
  },
  action(value) {
    // This option has no implied first property.
    const isKnown = properties(value, '').every(
      ([name, text]) => name === 'watchdog' && WATCHDOG_ACTIONS.includes(text),
    );
    return isKnown
      ? undefined
      : `has "${excerpt(value)}": write watchdog= and one of ${WATCHDOG_ACTIONS.join(', ')}`;
  },
  global(value) {
    const at = Math.max(0, value.indexOf('='));
    const name = value.slice(0, at);
    if (!GLOBALS.includes(name))
      return `has "${excerpt(value)}": write NAME=VALUE with one of ${GLOBALS.join(', ')}`;
    return /\.disable_s[34]$/.test(name) && value.slice(at + 1) !== '1'
      ? `has "${excerpt(value)}": write ${name}=1; a suspended guest cannot be checkpointed`
      : undefined;
  },
};

function checkNames(of: string, known: readonly string[], given: readonly Property[]): string | undefined {
  const other = given.find(([name]) => !known.includes(name))?.[0];
  return other === undefined
    ? undefined
    : `has the property "${excerpt(other)}" of ${of}: write one of ${known.join(', ')}`;
}

const ALLOWED_OPTIONS = Object.keys(OPTIONS)
  .map((name) => `-${name}`)
  .join(', ');

const ALTERNATIVES: readonly (readonly [options: readonly string[], instead: string])[] = [
  [['netdev', 'nic', 'net'], "write an <interface type='bridge'>: other back ends bypass output commit"],
  [
    [
      'drive',
      'blockdev',
      'hda',
      'hdb',
      'hdc',
      'hdd',
      'cdrom',
      'fda',
      'fdb',
      'sd',
      'pflash',
      'mtdblock',
      'snapshot',
    ],
    'its writes would not be replicated: write a <disk>',
  ],
  [
    ['chardev', 'serial', 'parallel', 'monitor', 'mon', 'qmp', 'qmp-pretty', 'gdb', 's', 'debugcon'],
    "write <serial type='pty'/> or <serial type='file'>; only the engine may control QEMU",
  ],
  [['m', 'mem-path', 'mem-prealloc', 'numa'], "write <memory>: the engine shares the guest's RAM with QEMU"],
  [['machine', 'M', 'bios', 'kernel', 'initrd', 'append', 'no-acpi', 'dtb'], 'write it in <os>'],
  [['accel', 'enable-kvm', 'no-kvm', 'icount'], "write <domain type='kvm'> or type='qemu'"],
  [['cpu', 'smp'], 'write it in <cpu> and <vcpu>'],
  [['name', 'uuid'], 'write it in <name> and <uuid>'],
  [
    ['vga', 'display', 'vnc', 'spice', 'nographic', 'full-screen', 'sdl', 'curses'],
    'write it in <video> and <graphics>',
  ],
  [['object'], 'write the element that needs it'],
  [
    ['incoming', 'S', 'loadvm', 'only-migratable', 'preconfig', 'no-reboot', 'no-shutdown'],
    'the engine starts, stops and replicates the guest',
  ],
  [
    [
      'daemonize',
      'pidfile',
      'sandbox',
      'runas',
      'run-with',
      'chroot',
      'nodefaults',
      'no-user-config',
      'readconfig',
      'add-fd',
    ],
    'the engine manages the QEMU process',
  ],
];

/** The option's name without its dashes. QEMU accepts one or two. */
function optionOf(argument: string): string | undefined {
  return /^--?(?=.)/.test(argument) ? argument.replace(/^--?/, '') : undefined;
}

function refusalOf(argument: string, option: string): string {
  const instead = ALTERNATIVES.find(([options]) => options.includes(option))?.[1];
  return instead === undefined
    ? `${excerpt(argument)} is not allowed: remove it; the allowed options are ${ALLOWED_OPTIONS}`
    : `${excerpt(argument)} is not allowed: remove it; ${instead}`;
}

const ARGUMENTS_MAX = 64;
const BYTES_MAX = 1024;

interface Argument {
  readonly element: ElementReader;
  readonly text: string;
}

function readArgument(element: ElementReader): Argument[] {
  const text = element.required('value', '-device');
  if (text === undefined) return [];
  if (Buffer.byteLength(text) <= BYTES_MAX && isPrintable(text)) return [{ element, text }];
  element.invalid(
    `has a value of more than ${BYTES_MAX} bytes, or with control characters: write one line of text`,
  );
  return [];
}

function checkOption({ element, text }: Argument, option: string, value: Argument | undefined): void {
  const check = Object.hasOwn(OPTIONS, option) ? OPTIONS[option] : undefined;
  if (!check) element.invalid(refusalOf(text, option));
  else if (!value) element.invalid(`${excerpt(text)} lacks its value: add it as the next <qemu:arg>`);
  else {
    const problem = check(value.text);
    if (problem !== undefined) value.element.invalid(problem);
  }
}

/** Reads <qemu:commandline>. The engine appends the result to its own arguments. */
export function readQemuArguments(commandLine: ElementReader): readonly string[] {
  const elements = commandLine.children('qemu:arg');
  const list = elements.flatMap(readArgument);
  if (elements.length > ARGUMENTS_MAX) {
    commandLine.invalid(`has ${elements.length} arguments: at most ${ARGUMENTS_MAX} are possible`);
    return [];
  }
  // After a refused argument, options and values cannot be paired.
  if (list.length < elements.length) return [];
  const options = list.map(({ text }) => optionOf(text));
  for (const [index, argument] of list.entries()) {
    const option = options[index];
    if (option !== undefined)
      checkOption(argument, option, options[index + 1] === undefined ? list[index + 1] : undefined);
    else if (options[index - 1] === undefined)
      argument.element.invalid(
        `${excerpt(argument.text)} is not an option, so QEMU would treat it as a disk: remove it`,
      );
  }
  return list.map(({ text }) => text);
}
