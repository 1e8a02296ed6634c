// A basic domain uses only the elements and attributes that release be195c3 accepts. Guests that were installed
// under that release depend on its hardware: QEMU assigns the PCI slots, and virtio is legacy.
// Do not change this grammar. A change moves the PCI devices of existing guests.
import type { Element } from '../common/xml.js';

/** The contents of the element are not examined. */
const ANY = 'any';

interface Shape {
  /** Space-separated. `name` allows any value, `name=a|b` restricts it, and a leading `!` requires the attribute. */
  readonly attributes: string;
  /** A leading `!` requires the child. */
  readonly children: Readonly<Record<string, Shape | readonly Shape[] | typeof ANY>>;
}

function shape(attributes = '', children: Shape['children'] = {}): Shape {
  return { attributes, children };
}

function device(attributes: string, children: Shape['children'] = {}): Shape {
  return shape(attributes, { alias: ANY, ...children });
}

const VIRTIO = 'virtio|virtio-transitional';
const LOOPBACK = '127.0.0.1|::1|localhost';

const SERIAL = device('!type=pty|file tty', {
  source: shape('path append=on'),
  target: shape('type=serial|isa-serial|isa port=0', { model: shape('name=isa-serial') }),
});

const DEVICES = shape('', {
  emulator: ANY,
  disk: device(`!type device=disk model=${VIRTIO} snapshot`, {
    source: shape('file dev protocol name index', { host: ANY }),
    driver: shape('name type cache io discard detect_zeroes error_policy rerror_policy iothread queues'),
    target: shape('dev bus=virtio'),
    readonly: ANY,
    serial: ANY,
    boot: ANY,
    backingStore: ANY,
  }),
  interface: device('type=bridge', {
    mac: shape('address'),
    source: shape('bridge'),
    '!model': shape(`type=${VIRTIO}|e1000`),
    target: shape('dev'),
    link: ANY,
  }),
  serial: SERIAL,
  console: SERIAL,
  rng: device(`model=${VIRTIO}`, { rate: ANY, backend: ANY }),
  video: device('', { '!model': shape('type=vga|none vram heads=1 primary=yes') }),
  graphics: device(`type=vnc port autoport sharePolicy listen=${LOOPBACK}`, {
    listen: shape(`type=address address=${LOOPBACK}`),
  }),
  controller: device('type=usb|pci !model=none|pci-root|pcie-root index'),
  input: device('type=mouse|keyboard !bus=ps2'),
  memballoon: shape('!model=none'),
});

const DOMAIN = shape('type id', {
  name: ANY,
  uuid: ANY,
  title: ANY,
  description: ANY,
  metadata: ANY,
  memory: ANY,
  currentMemory: ANY,
  '!vcpu': shape('placement=static'),
  cpu: shape('mode match check migratable=on', { model: shape('fallback'), feature: ANY, topology: ANY }),
  os: shape('', {
    type: ANY,
    loader: shape('!readonly type stateless=yes'),
    boot: shape('dev=hd'),
    kernel: ANY,
    initrd: ANY,
    cmdline: ANY,
  }),
  '!features': shape('', { '!acpi': ANY, apic: ANY, pae: ANY, vmport: shape('state=off') }),
  clock: shape('offset=utc', {
    timer: [shape('name=hpet present'), shape('name=rtc|pit tickpolicy=delay|catchup')],
  }),
  on_poweroff: ANY,
  on_reboot: ANY,
  on_crash: ANY,
  pm: shape('', { 'suspend-to-mem': shape('!enabled=no'), 'suspend-to-disk': shape('!enabled=no') }),
  devices: DEVICES,
  'qemu:commandline': ANY,
});

function attributesFit({ attributes }: Element, rules: string): boolean {
  const unmatched = new Set(attributes.keys());
  for (const [, required, name = '', values] of rules.matchAll(/(!)?(\w+)(?:=(\S+))?/g)) {
    const value = attributes.get(name);
    if (value === undefined ? required : values?.split('|').includes(value) === false) return false;
    unmatched.delete(name);
  }
  return unmatched.size === 0;
}

function fits(element: Element, { attributes, children }: Shape): boolean {
  const rules = new Map(Object.entries(children));
  const present = new Set(element.children.map(({ name }) => `!${name}`));
  return (
    attributesFit(element, attributes) &&
    [...rules.keys()].every((name) => !name.startsWith('!') || present.has(name)) &&
    element.children.every((child) => {
      const rule = rules.get(child.name) ?? rules.get(`!${child.name}`) ?? [];
      return rule === ANY || [rule].flat().some((one) => fits(child, one));
    })
  );
}

/** Without a bus attribute, the target name decides the bus. */
function isVirtioTarget({ attributes }: Element): boolean {
  return attributes.has('bus') || (attributes.get('dev') ?? '').startsWith('vd');
}

/** The result is meaningful only for a domain that the reader accepts. */
export function isBasicDomain(root: Element): boolean {
  const below = (parents: readonly Element[], name: string): Element[] =>
    parents.flatMap(({ children }) => children.filter((child) => child.name === name));
  const devices = below([root], 'devices');
  return (
    fits(root, DOMAIN) &&
    below(below(devices, 'disk'), 'target').every(isVirtioTarget) &&
    below(devices, 'graphics').length <= below(devices, 'video').length
  );
}
