import { isDeepStrictEqual } from 'node:util';
import { printable } from '../common/printable.js';
import type { Element } from '../common/xml.js';
import { noFindings, type Findings, type Implied } from './finding.js';
import { bridgeAdvice } from './network-name.js';
import type { PciAddress } from './pci/device.js';
import { ADAPTED, type AdaptedFeature } from './support/adapted.js';
import { REFUSED, type RefusedFeature } from './support/refused.js';
import { classify, DROPPABLE } from './support/table.js';

/** Lengths in characters. */
const MESSAGE_MAX = 600;
const EXCERPT_MAX = 60;

/** Shortens a name or value from the document for use in a message. */
export function excerpt(text: string): string {
  return text.length <= EXCERPT_MAX ? text : `${text.slice(0, EXCERPT_MAX)}…`;
}

/** Keeps the end of a long message, because the end holds the remedy. */
function bounded(text: string): string {
  const line = printable(text);
  return line.length <= MESSAGE_MAX
    ? line
    : `${line.slice(0, MESSAGE_MAX / 2)}…${line.slice(-MESSAGE_MAX / 2)}`;
}

/** What an element says, without its position and its formatting. */
function contentOf({ name, attributes, text, children }: Element): unknown {
  return [name, attributes, text, children.map(contentOf)];
}

/** Whether libvirt would give the guest a further device for each repetition of the element at this path. */
function addsDevice(path: string): boolean {
  return /^devices(\/[^/]+)?$/.test(path) && path !== 'devices/emulator';
}

/**
 * Reads one element and records which parts of it were read. `finish` classifies every other part with the
 * support table, so no setting is lost silently.
 *
 * No method throws. After a refusal the caller continues with a placeholder, so one run finds every problem.
 */
export class ElementReader {
  readonly #element: Element;
  readonly #findings: Findings;
  /** The path below <domain>, such as devices/disk. */
  readonly #path: string;
  readonly #children: readonly ElementReader[];
  readonly #readAttributes = new Set<string>();
  readonly #substitutes = new Map<string, string>();
  #state: 'unread' | 'open' | 'skipped' | 'hidden' = 'unread';
  #isTextRead = false;

  constructor(element: Element, findings: Findings, path = '') {
    this.#element = element;
    this.#findings = findings;
    this.#path = path;
    this.#children = element.children.map(
      (child) => new ElementReader(child, findings, this.#pathOf(child.name)),
    );
  }

  get name(): string {
    return this.#element.name;
  }

  get line(): number {
    return this.#element.line;
  }

  attribute(name: string): string | undefined {
    this.#readAttributes.add(name);
    return this.#substitutes.get(name) ?? this.#element.attributes.get(name);
  }

  /** Returns an attribute without marking it as read, so that `finish` still classifies it. */
  peek(name: string): string | undefined {
    return this.#element.attributes.get(name);
  }

  /** Gives later readers another value of an attribute. Findings still show the original. */
  substitute(name: string, value: string): void {
    this.#substitutes.set(name, value);
  }

  /** Makes the element invisible to later readers and to `finish`. */
  hide(): void {
    this.#state = 'hidden';
  }

  /** Reads an attribute that must be present and not empty. */
  required(name: string, example: string): string | undefined {
    const value = this.attribute(name);
    if (value) return value;
    this.invalid(`lacks the attribute ${name}: write ${name}='${example}'`);
    return undefined;
  }

  /** Reads an attribute that has one of these values, if it is present. */
  choice<const T extends string>(name: string, values: readonly T[]): T | undefined {
    const value = this.attribute(name);
    const known = values.find((one) => one === value);
    if (value !== undefined && known === undefined)
      this.invalid(`has ${name}='${excerpt(value)}': write ${values.map((one) => `'${one}'`).join(' or ')}`);
    return known;
  }

  text(): string {
    this.#isTextRead = true;
    return this.#element.text;
  }

  children(name: string): ElementReader[] {
    const found = this.#children.filter((child) => child.name === name && child.#state !== 'hidden');
    for (const child of found) if (child.#state === 'unread') child.#state = 'open';
    return found;
  }

  /** Reads a child that may appear at most once. Ignores an equal duplicate, as libvirt does. */
  child(name: string): ElementReader | undefined {
    const [first, ...duplicates] = this.children(name);
    if (!first) return undefined;
    for (const duplicate of duplicates.filter((one) => one.#state !== 'skipped')) {
      const isEqual = isDeepStrictEqual(contentOf(duplicate.#element), contentOf(first.#element));
      if (isEqual && !addsDevice(first.#path)) this.#findings.repeats.push(duplicate.#element);
      else duplicate.invalid('appears more than once: remove the duplicate');
      duplicate.skipRest();
    }
    return first;
  }

  requiredChild(name: string, example: string): ElementReader | undefined {
    const child = this.child(name);
    if (!child) this.invalid(`lacks <${name}>: add ${example}`);
    return child;
  }

  /** Excludes the unread parts from `finish`, because a finding covers the whole element. */
  skipRest(): void {
    this.#state = 'skipped';
  }

  /** Refuses a malformed or contradictory value. The message is `<name> ${problem}`. */
  invalid(problem: string): void {
    this.#findings.refusals.push({ line: this.line, text: bounded(`${this.#tag()} ${problem}`) });
  }

  /** Adds a notice that shows the given attributes. */
  adapt(feature: AdaptedFeature, shown: readonly string[] = [], detail?: string): void {
    const text = `${this.#tag(shown)}: ${ADAPTED[feature].effect}${detail ? ` (${detail})` : ''}`;
    this.#findings.notices.push({ line: this.line, text: bounded(text), feature });
  }

  /** Adds a notice that covers the element and all its contents. */
  omit(feature: AdaptedFeature, shown: readonly string[] = []): void {
    this.adapt(feature, shown);
    this.skipRest();
  }

  /** Refuses the element and shows the given attributes. `--drop` removes the element. */
  refuse(feature: RefusedFeature, shown: readonly string[] = []): void {
    this.#refuse(feature, `${this.#tag(shown)} is not supported`, () => {
      this.#element.remove();
    });
  }

  /**
   * Refuses the element. If `read` would refuse a part of it anyway, the message names that problem instead of the
   * feature's remedy, which would not be enough.
   */
  refuseUnread(feature: RefusedFeature, read: (element: ElementReader) => void): void {
    const findings = noFindings();
    const copy = new ElementReader(this.#element, findings, this.#path);
    read(copy);
    copy.finish();
    const [first] = findings.refusals;
    const reason = first && `in line ${first.line}, ${first.text}; or remove the whole element`;
    const drop = (): void => {
      this.#element.remove();
    };
    this.#refuse(feature, `${this.#tag()} is not supported`, drop, reason);
    this.skipRest();
  }

  /** Refuses the element because it lacks something. */
  refuseMissing(feature: RefusedFeature, missing: string): void {
    this.#refuse(feature, `${this.#tag()} lacks ${missing}`);
  }

  /** Refuses the back end of an interface. `option` is the value of `--bridge` that replaces it. */
  refuseNetwork(feature: 'interface-type' | 'libvirt-network', option: string): void {
    const { consequence, remedy } = REFUSED[feature];
    const problem =
      feature === 'interface-type'
        ? `${this.#tag(['type'])} is not supported`
        : `${this.#tag()} lacks a bridge`;
    const advice = remedy.replace(bridgeAdvice('NAME'), () => bridgeAdvice(option));
    const text = bounded(`${problem}: ${consequence}; ${advice}`);
    this.#findings.refusals.push({ line: this.line, text, feature });
  }

  /** Records the PCI address that this device, or a device that it implies, has received. */
  assign(address: PciAddress, implied: Implied | undefined): void {
    this.#findings.assignments.push({ element: this.#element, implied, address });
  }

  /** Classifies everything in this element that was not read. */
  finish(): void {
    this.#finishAttributes();
    if (!this.#isTextRead && this.#element.text !== '')
      this.invalid(`has text ("${excerpt(this.#element.text)}"): remove it`);
    for (const child of this.#children) {
      if (child.#state === 'open') child.finish();
      if (child.#state !== 'unread') continue;
      const row = classify(child.#path);
      if (row.class === 'adapted') child.adapt(row.feature);
      if (row.class === 'refused') child.refuse(row.feature);
    }
  }

  #finishAttributes(): void {
    const adapted = new Map<AdaptedFeature, string[]>();
    for (const name of this.#element.attributes.keys()) {
      if (this.#readAttributes.has(name)) continue;
      const row = classify(this.#pathOf(`@${name}`));
      if (row.class === 'adapted') adapted.set(row.feature, [...(adapted.get(row.feature) ?? []), name]);
      // The message omits the value, which may be a password.
      if (row.class === 'refused')
        this.#refuse(row.feature, `attribute ${excerpt(name)} of ${this.#tag()} is not supported`, () => {
          this.#element.removeAttribute(name);
        });
    }
    for (const [feature, names] of adapted) this.adapt(feature, names);
  }

  #refuse(feature: RefusedFeature, problem: string, drop?: () => void, reason?: string): void {
    const { consequence, remedy } = REFUSED[feature];
    const isDroppable = drop !== undefined && DROPPABLE.includes(feature);
    const option = isDroppable ? ` (kemari import --drop ${feature})` : '';
    const text = bounded(`${problem}: ${reason ?? `${consequence}; ${remedy}`}${option}`);
    this.#findings.refusals.push({ line: this.line, text, feature, ...(isDroppable && { drop }) });
  }

  #tag(shown: readonly string[] = []): string {
    const attributes = shown.map((name) => {
      const value = this.#element.attributes.get(name);
      return value === undefined ? '' : ` ${excerpt(name)}='${excerpt(value)}'`;
    });
    return `<${excerpt(this.name)}${attributes.join('')}>`;
  }

  #pathOf(name: string): string {
    return this.#path === '' ? name : `${this.#path}/${name}`;
  }
}
