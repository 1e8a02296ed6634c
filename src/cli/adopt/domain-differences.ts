// Compares two descriptions of one guest, so that a plan can name what the reboot changes. Pure.
import { elide } from '../../common/error.js';
import { attributeAt, find, findAll, type Element } from '../../common/xml.js';

const VALUE_CHARACTERS = 160;
const SECRET_ATTRIBUTE = 'passwd';
const SECRET_ELEMENT = 'cookie';

function labelOf(device: Element): string {
  const { name, attributes } = device;
  if (name === 'disk') return `disk ${attributeAt(device, 'target', 'dev') ?? ''}`;
  if (name === 'interface') return `interface ${attributeAt(device, 'mac', 'address')?.toLowerCase() ?? ''}`;
  // libvirt changes the type of a character device only together with the device.
  const type = attributes.get('type');
  return type === undefined ? name : `${name} ${type}`;
}

/** Elements that have the same label are numbered from the second one on. */
function labelled(elements: readonly Element[], label: (one: Element) => string): Map<string, Element> {
  const found = new Map<string, Element>();
  for (const element of elements) {
    let key = label(element);
    for (let number = 2; found.has(key); number++) key = `${label(element)} #${number}`;
    found.set(key, element);
  }
  return found;
}

function devicesOf(domain: Element): Map<string, Element> {
  return labelled(
    findAll(domain, 'devices').flatMap(({ children }) => children),
    labelOf,
  );
}

/** The attributes and the text of an element, without its children. */
function valueOf({ name, attributes, text }: Element, showsSecrets = false): string {
  const shown = (value: string, isSecret: boolean) => (isSecret && !showsSecrets ? '(hidden)' : value);
  const pairs = [...attributes].map(([key, value]) => `${key}='${shown(value, key === SECRET_ATTRIBUTE)}'`);
  return [...pairs.sort(), shown(text, name === SECRET_ELEMENT)].join(' ').trim();
}

function describe(element: Element | undefined): string {
  return element ? elide(valueOf(element), VALUE_CHARACTERS) || 'present' : 'absent';
}

export interface DomainChange {
  /** The device or the top-level element that contains the change. */
  readonly part: Element;
  /** The name of its child that contains the change. Undefined if the part itself changes. */
  readonly child: string | undefined;
  /** The line for the operator. */
  readonly text: string;
}

/** @param ancestors the elements that contain the compared ones, outermost first */
function compareParts(
  before: Map<string, Element>,
  after: Map<string, Element>,
  prefix = '',
  ancestors: readonly Element[] = [],
): DomainChange[] {
  return [...new Map([...before, ...after])].flatMap(([key, element]) => {
    const old = before.get(key);
    const now = after.get(key);
    const subject = `${prefix}${key}`;
    const path = [...ancestors, element];
    const change = (what: string): DomainChange => ({
      part: ancestors[0] ?? element,
      child: path[1]?.name,
      text: `${subject} ${what}`,
    });
    if (!old || !now) return [change(now ? 'is added' : 'is removed')];
    const isSame = valueOf(old, true) === valueOf(now, true);
    return [
      ...(isSame ? [] : [change(`changes from ${describe(old)} to ${describe(now)}`)]),
      ...compareParts(childrenOf(old), childrenOf(now), `${subject}: `, path),
    ];
  });
}

function childrenOf({ children }: Element): Map<string, Element> {
  return labelled(
    children.filter(({ name }) => name !== 'devices'),
    ({ name }) => name,
  );
}

/** Both domains must be imported, so that equal settings have equal spellings. */
export function findChanges(before: Element, after: Element): DomainChange[] {
  return [
    ...compareParts(childrenOf(before), childrenOf(after)),
    ...compareParts(devicesOf(before), devicesOf(after)),
  ];
}

function sourceOf(disk: Element | undefined): string | undefined {
  const source = disk && find(disk, 'source');
  return ['volume', 'file', 'dev', 'name'].map((key) => source?.attributes.get(key)).find(Boolean);
}

/** What only the running guest has. A live dump also has many details that libvirt assigns at each start. */
export function describeLiveOnly(live: Element, defined: Element): string[] {
  const persistent = devicesOf(defined);
  const devices = [...devicesOf(live)].flatMap(([label, device]) => {
    const source = device.name === 'disk' ? sourceOf(device) : undefined;
    if (persistent.has(label) && (source === undefined || source === sourceOf(persistent.get(label))))
      return [];
    return source === undefined ? label : `${label} (${source})`;
  });
  const vcpus = (domain: Element) =>
    Number(attributeAt(domain, 'vcpu', 'current') ?? find(domain, 'vcpu')?.text);
  return [...devices, ...(vcpus(live) > vcpus(defined) ? [`${vcpus(live)} vCPUs`] : [])];
}
