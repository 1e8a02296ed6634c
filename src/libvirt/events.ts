// Derives libvirt's events from successive readings of the domains.
import { isActive, STATES, type Domain, type DomainState } from './domain.js';
import { LibvirtError, notSupported } from './error.js';
import type { Hypervisor } from './hypervisor.js';
import { libvirtLimits } from './limits.js';
import * as xdr from './wire/encode.js';

/** The id with which a client subscribes to each kind of event, and the procedure number of the event. */
const KINDS = { lifecycle: { id: 0, procedure: 318 }, metadata: { id: 23, procedure: 379 } } as const;

/** libvirt's event and detail for each change. */
const LIFECYCLE = {
  added: [0, 0],
  updated: [0, 1],
  removed: [1, 0],
  booted: [2, 0],
  arrived: [2, 1],
  paused: [3, 0],
  'watchdog-paused': [3, 3],
  resumed: [4, 0],
  off: [5, 0],
  elsewhere: [5, 3],
  down: [5, 5],
  stopping: [6, 2],
  panicked: [8, 0],
} as const satisfies Record<DomainState, unknown> & Record<string, readonly [number, number]>;
const METADATA = { description: 0, title: 1 } as const;

export type Change = keyof typeof LIFECYCLE | keyof typeof METADATA;

/** Lifecycle events describe this node, so a guest that moves away stops here. */
function isHere(domain: Domain): boolean {
  return isActive(domain) && domain.state !== 'elsewhere';
}

function stateChanges(before: Domain, after: Domain): Change[] {
  const [was, is] = [before.state, after.state];
  if (!isHere(after)) return isHere(before) ? [is] : [];
  if (is === 'stopping') return was === is ? [] : [is];
  const isRunning = STATES[is][0] === STATES.booted[0];
  if (before.id !== after.id) {
    // The guest may have left and returned between two readings.
    const left: Change[] = isHere(before) ? [is === 'booted' ? 'off' : 'elsewhere'] : [];
    return isRunning ? [...left, is] : [...left, 'arrived', is];
  }
  if (STATES[was][0] === STATES[is][0]) return [];
  return [isRunning ? 'resumed' : is];
}

/** The definition without the parts that have their own events. */
function hardwareOf(xml: string): string {
  return xml.replace(/<(title|description)>[^<]*<\/\1>/g, '');
}

function changesOf(before: Domain | undefined, after: Domain): Change[] {
  if (!before) return ['added', ...stateChanges({ ...after, id: -1, state: 'off' }, after)];
  const states = stateChanges(before, after);
  const differs = (key: 'xml' | 'inactive_xml') => hardwareOf(before[key]) !== hardwareOf(after[key]);
  const isUpdated = differs('inactive_xml') || (states.length === 0 && differs('xml'));
  const texts = (['title', 'description'] as const).filter((key) => before[key] !== after[key]);
  return [...states, ...(isUpdated ? (['updated'] as const) : []), ...texts];
}

/** Pure. */
export function listChanges(before: readonly Domain[], after: readonly Domain[]): [Domain, Change][] {
  const isSame = (one: Domain) => (other: Domain) => one.uuid === other.uuid && one.name === other.name;
  const removed = before.filter((domain) => !after.some(isSame(domain)));
  return [
    ...removed.map((domain): [Domain, Change] => [domain, 'removed']),
    ...after.flatMap((domain) =>
      changesOf(before.find(isSame(domain)), domain).map((change): [Domain, Change] => [domain, change]),
    ),
  ];
}

interface Subscription {
  readonly kind: (typeof KINDS)[keyof typeof KINDS];
  /** Undefined selects all domains. */
  readonly uuid: string | undefined;
}

/** Reads the domains for one connection, and sends an event for every change that it sees. */
export class DomainWatcher {
  readonly #hypervisor: Hypervisor;
  readonly #send: (procedure: number, body: xdr.Xdr) => void;
  readonly #subscriptions = new Map<number, Subscription>();
  #nextId = 0;
  #known: readonly Domain[] | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(hypervisor: Hypervisor, send: (procedure: number, body: xdr.Xdr) => void) {
    this.#hypervisor = hypervisor;
    this.#send = send;
  }

  /** Calls also read through this method. A client that has seen a short-lived state then learns of its end. */
  async domains(): Promise<readonly Domain[]> {
    const domains = await this.#hypervisor.domains();
    const changes = listChanges(this.#known ?? domains, domains);
    this.#known = domains;
    for (const [domain, change] of changes) this.#publish(domain, change);
    return domains;
  }

  /** @returns the id that the events of this subscription carry */
  async subscribe(eventId: number, uuid: string | undefined): Promise<number> {
    const kind = Object.values(KINDS).find(({ id }) => id === eventId);
    if (!kind) throw notSupported(`event ${eventId}`, 'use the events lifecycle and metadata-change');
    await this.domains();
    const { subscriptions } = libvirtLimits;
    if (this.#subscriptions.size >= subscriptions)
      throw new LibvirtError('failed', `the connection has ${subscriptions} event callbacks: remove one`);
    this.#subscriptions.set(this.#nextId, { kind, uuid });
    if (this.#timer === undefined) this.#pollLater();
    return this.#nextId++;
  }

  unsubscribe(id: number): void {
    this.#subscriptions.delete(id);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #pollLater(): void {
    const again = () => {
      this.#pollLater();
    };
    const isWanted = this.#subscriptions.size > 0 && !this.#isClosed;
    const poll = () => void this.domains().then(again, again);
    this.#timer = isWanted ? setTimeout(poll, libvirtLimits.poll_ms) : undefined;
  }

  #publish(domain: Domain, change: Change): void {
    const [kind, details] =
      change === 'title' || change === 'description'
        ? [KINDS.metadata, [xdr.int(METADATA[change]), xdr.optionalText(undefined)]]
        : [KINDS.lifecycle, LIFECYCLE[change].map(xdr.int)];
    for (const [id, { kind: wanted, uuid = domain.uuid }] of this.#subscriptions)
      if (wanted === kind && uuid === domain.uuid)
        this.#send(kind.procedure, [xdr.int(id), xdr.domainReference(domain), details]);
  }
}
