import type { Element } from '../common/xml.js';
import type { PciAddress } from './pci/device.js';

/** A notice or a refusal about one element or attribute of the domain XML. */
export interface Finding {
  readonly line: number;
  /** One printable line of bounded length. */
  readonly text: string;
  /** The row of the support table. A malformed value has none. */
  readonly feature?: string;
}

export interface Refusal extends Finding {
  /** Removes the setting from the document. Present if `kemari import --drop FEATURE` applies. */
  readonly drop?: () => void;
}

/** The element that declares a device which libvirt adds by itself. */
export interface Implied {
  readonly name: 'controller' | 'video';
  readonly attributes: Readonly<Record<string, string>>;
}

/** A PCI address that the XML leaves open. */
export interface Assignment {
  /** The device, or the element that implies it. */
  readonly element: Element;
  readonly implied: Implied | undefined;
  readonly address: PciAddress;
}

export interface Findings {
  readonly refusals: Refusal[];
  readonly notices: Finding[];
  readonly assignments: Assignment[];
  /** The elements that were ignored, because they equal an earlier one that may appear only once. */
  readonly repeats: Element[];
}

export function noFindings(): Findings {
  return { refusals: [], notices: [], assignments: [], repeats: [] };
}
