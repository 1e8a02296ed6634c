import {
  DOMParser,
  XMLSerializer,
  type DOMParserOptions,
  type Document as Dom,
  type Element as Node,
  type Node as AnyNode,
} from '@xmldom/xmldom';
import { messageOf } from './error.js';

/** A snapshot of an element. The methods edit the document; read `XmlDocument.root` again to see the result. */
export interface Element {
  /** The prefix is the one that the caller assigned to the namespace, not the document's own. */
  readonly name: string;
  /** Line in the parsed text, from 1. Edits do not change it. An added element has its parent's line. */
  readonly line: number;
  readonly attributes: ReadonlyMap<string, string>;
  readonly children: readonly Element[];
  /** The element's own text, trimmed, without the text of its children. */
  readonly text: string;
  /** Removes the element and the white space before it. */
  remove(): void;
  removeAttribute(name: string): void;
  setAttribute(name: string, value: string): void;
  /** Replaces the element's content. */
  setText(text: string): void;
  /** Adds an empty child behind the first child called `after`, or else at the end. */
  addChild(name: string, after?: string): Element;
}

/** A document that can be edited through its elements and serialized. */
export interface XmlDocument {
  /** A snapshot that includes all edits so far. */
  readonly root: Element;
  /** Serializes the document for storage as UTF-8. */
  toString(): string;
}

/** The text is malformed, or uses an unsupported XML construct. */
export class XmlError extends Error {
  readonly line: number;
  /** Set if the text is well-formed. */
  readonly remedy: string | undefined;

  constructor(line: number, message: string, options: ErrorOptions & { readonly remedy?: string } = {}) {
    super(message, options);
    // The parser reports line 0 for an empty document.
    this.line = Math.max(1, line);
    this.remedy = options.remedy;
  }
}

/** Nesting limit. Real documents reach about 12 levels. */
const DEPTH_MAX = 24;
const ELEMENT = 1;
const TEXT = 3;
const CDATA = 4;
const INSTRUCTION = 7;

/** Prefixes by namespace URI. */
export type Prefixes = Readonly<Record<string, string>>;

function nameOf(node: Node, prefixes: Prefixes): string {
  const [uri, local] = [node.namespaceURI ?? '', node.localName ?? ''];
  if (Object.hasOwn(prefixes, uri)) return `${prefixes[uri] ?? ''}:${local}`;
  // A document may bind a known prefix to an unknown namespace.
  return Object.values(prefixes).includes(node.prefix ?? '') ? `{${uri}}${local}` : node.nodeName;
}

/** Namespace declarations are hidden from the caller, except an unknown default namespace. */
function isDeclaration({ name, value }: { name: string; value: string }, prefixes: Prefixes): boolean {
  return name.startsWith('xmlns:') || (name === 'xmlns' && (value === '' || Object.hasOwn(prefixes, value)));
}

/** @throws XmlError if one of the nodes is a processing instruction. */
function refuseInstructions(nodes: Iterable<AnyNode>): void {
  for (const { nodeType, nodeName, lineNumber } of nodes) {
    // The parser reports the XML declaration as an instruction, and accepts it only at the start.
    if (nodeType !== INSTRUCTION || nodeName === 'xml') continue;
    throw new XmlError(lineNumber ?? 1, `it has a processing instruction (<?${nodeName} …?>)`, {
      remedy: 'remove it',
    });
  }
}

function isElement(node: AnyNode): node is Node {
  return node.nodeType === ELEMENT;
}

/** Inserts a child on a line of its own, indented by two spaces per level as libvirt does. */
function insertChild(parent: Node, name: string, after: string | undefined, depth: number): Node {
  const document = parent.ownerDocument;
  if (document === null) throw new Error(`<${parent.nodeName}> belongs to no document`);
  const lineBreak = (level: number) => document.createTextNode(`\n${'  '.repeat(level)}`);
  if (parent.firstChild === null) parent.appendChild(lineBreak(depth - 1));
  const siblings = [...parent.childNodes].filter(isElement);
  const previous = siblings.find(({ nodeName }) => nodeName === after) ?? siblings.at(-1);
  const next = previous ? previous.nextSibling : parent.firstChild;
  const child = document.createElement(name);
  child.lineNumber = parent.lineNumber ?? 1;
  parent.insertBefore(lineBreak(depth), next);
  parent.insertBefore(child, next);
  return child;
}

/** @param isStrict whether to refuse deep nesting and processing instructions */
function elementOf(node: Node, prefixes: Prefixes, depth: number, isStrict = true): Element {
  const line = node.lineNumber ?? 1;
  if (isStrict && depth > DEPTH_MAX)
    throw new XmlError(line, `more than ${DEPTH_MAX} levels of nested elements`);
  const inside = [...node.childNodes];
  if (isStrict) refuseInstructions(inside);
  const attributes = [...node.attributes].filter((attribute) => !isDeclaration(attribute, prefixes));
  return {
    name: nameOf(node, prefixes),
    line,
    attributes: new Map(attributes.map(({ name, value }) => [name, value])),
    children: inside.filter(isElement).map((child) => elementOf(child, prefixes, depth + 1, isStrict)),
    text: inside
      .filter(({ nodeType }) => nodeType === TEXT || nodeType === CDATA)
      .map(({ nodeValue }) => nodeValue ?? '')
      .join('')
      .trim(),
    remove() {
      const before = node.previousSibling;
      if (before?.nodeType === TEXT && (before.nodeValue ?? '').trim() === '')
        node.parentNode?.removeChild(before);
      node.parentNode?.removeChild(node);
    },
    removeAttribute(name) {
      node.removeAttribute(name);
    },
    setAttribute(name, value) {
      node.setAttribute(name, value);
    },
    setText(text) {
      node.textContent = text;
    },
    addChild: (name, after) => elementOf(insertChild(node, name, after, depth), prefixes, depth + 1),
  };
}

function parseDom(text: string, options: DOMParserOptions = {}, acceptsWarnings = false): Dom {
  let fault: XmlError | undefined;
  try {
    return new DOMParser({
      ...options,
      onError: (level, message, context: { locator?: { lineNumber?: number } } | undefined) => {
        if (acceptsWarnings && level === 'warning') return;
        fault ??= new XmlError(context?.locator?.lineNumber ?? 1, message);
        throw fault;
      },
    }).parseFromString(text, 'text/xml');
  } catch (error) {
    throw fault ?? new XmlError(1, messageOf(error), { cause: error });
  }
}

/** Some editors write a byte order mark even in UTF-8. */
const BYTE_ORDER_MARK = /^\uFEFF/;

const DECLARED_ENCODING = /^(<\?xml\s[^>]*?encoding\s*=\s*["'])([^"']*)/;

/** Decodes UTF-8, UTF-16, or a declared ISO 8859 or Windows code page (XML 1.0, appendix F). */
export function decodeXml(bytes: Buffer): string {
  const start = bytes.toString('hex', 0, 2);
  if (start === 'fffe' || start === '3c00') return new TextDecoder('utf-16le').decode(bytes);
  if (start === 'feff' || start === '003c') return new TextDecoder('utf-16be').decode(bytes);
  const declared = DECLARED_ENCODING.exec(bytes.toString('latin1', 0, 200))?.[2] ?? '';
  const isCodePage = /^(iso-8859-([1-9]|15)|latin1|windows-125[0-8])$/i.test(declared);
  return new TextDecoder(isCodePage ? declared : 'utf-8').decode(bytes);
}

function parseRoot(text: string): { readonly document: Dom; readonly root: Node } {
  const document = parseDom(text.replace(BYTE_ORDER_MARK, ''));
  if (document.doctype !== null)
    throw new XmlError(document.doctype.lineNumber ?? 1, 'it has a document type (<!DOCTYPE …>)', {
      remedy: 'remove it',
    });
  refuseInstructions(document.childNodes);
  if (document.documentElement === null) throw new XmlError(1, 'it is empty');
  return { document, root: document.documentElement };
}

/**
 * Parses a document for editing. Only XML's five predefined entities are accepted, so nothing is expanded or fetched.
 *
 * @throws XmlError if the text is malformed or nested too deeply, or has a document type or a processing instruction.
 */
export function parseDocument(text: string, prefixes: Prefixes = {}): XmlDocument {
  const { document, root } = parseRoot(text);
  // Validate the tree now, so that the getter does not throw.
  elementOf(root, prefixes, 1);
  return {
    get root() {
      return elementOf(root, prefixes, 1);
    },
    toString: () =>
      `${new XMLSerializer().serializeToString(document).replace(DECLARED_ENCODING, '$1UTF-8').trimEnd()}\n`,
  };
}

/** Parses a document for reading. @throws XmlError as {@link parseDocument} does. */
export function parseXml(text: string, prefixes: Prefixes = {}): Element {
  return elementOf(parseRoot(text).root, prefixes, 1);
}

/** The prefix of an element or attribute name. */
const PREFIX = /(?<=[<\s])(?!xml:|xmlns:)[\p{L}_][\p{L}\p{N}_.-]*(?=:)/gu;

/**
 * Parses the output of a trusted program that uses libxml2. That library accepts more than {@link parseXml} does: the
 * character U+FFFD, undeclared prefixes, processing instructions and 256 levels of nesting. Elements have no line numbers.
 * @throws XmlError if the text is malformed
 */
export function parseTrustedXml(text: string): Element {
  const xmlns = Object.fromEntries((text.match(PREFIX) ?? []).map((prefix) => [prefix, `urn:${prefix}`]));
  const { documentElement } = parseDom(text, { locator: false, xmlns }, true);
  if (documentElement === null) throw new XmlError(1, 'it is empty');
  return elementOf(documentElement, {}, 1, false);
}

/** All elements at a path of child names, such as `devices/disk`. */
export function findAll(element: Element, path: string): Element[] {
  return path
    .split('/')
    .reduce(
      (parents, name) => parents.flatMap(({ children }) => children.filter((child) => child.name === name)),
      [element],
    );
}

/** The first element at a path of child names. */
export function find(element: Element, path: string): Element | undefined {
  return findAll(element, path)[0];
}

/** An attribute of the first element at a path of child names. */
export function attributeAt(element: Element, path: string, name: string): string | undefined {
  return find(element, path)?.attributes.get(name);
}

/** Every element called `name`, below `element` at any depth, in the document's order. */
export function descendants(element: Element, name: string): Element[] {
  const found: Element[] = [];
  const visit = (child: Element): void => {
    if (child.name === name) found.push(child);
    child.children.forEach(visit);
  };
  element.children.forEach(visit);
  return found;
}

/** Escapes text for an attribute value. A parser would turn a literal tab or line feed into a space. */
export function escapeAttribute(text: string): string {
  return text.replace(/[<>&"'\n\t]/g, (sign) => `&#${sign.charCodeAt(0)};`);
}

/** Serializes an element without its text. @param content replaces the children */
export function elementXml(
  { name, attributes, children }: Pick<Element, 'name' | 'attributes' | 'children'>,
  content: string = children.map((child) => elementXml(child)).join(''),
): string {
  const pairs = [...attributes].map(([key, value]) => ` ${key}="${escapeAttribute(value)}"`);
  return `<${name}${pairs.join('')}>${content}</${name}>`;
}
