import { quote } from '../common/error.js';
import { printable } from '../common/printable.js';
import type { Caller } from './admission.js';
import { requireLocal, type Domain, type LocalDomain } from './domain.js';
import { LibvirtError } from './error.js';
import { DomainWatcher } from './events.js';
import type { Hypervisor } from './hypervisor.js';
import type { Output } from './output.js';
import { Streams } from './streams.js';
import type { DomainReference } from './wire/decode.js';
import { PROGRAM, STATUS, TYPE } from './wire/packet.js';

/** The state of one connection that the procedures use. */
export class Session {
  readonly hypervisor: Hypervisor;
  readonly watcher: DomainWatcher;
  readonly streams: Streams;
  readonly caller: Caller;
  /** Set once by the call that opens the connection. */
  opened: { readonly uri: string; readonly is_read_only: boolean } | undefined;
  /** The client has asked for storage pool events, as virt-manager does. */
  is_virt_manager = false;
  /** Each domain as of the last XML that virt-manager has read, until it reads the state. The key is the resource. */
  readonly dumped = new Map<string, Domain>();

  constructor(hypervisor: Hypervisor, output: Output, caller: Caller) {
    this.hypervisor = hypervisor;
    this.caller = caller;
    this.streams = new Streams(output);
    this.watcher = new DomainWatcher(hypervisor, (procedure, body) => {
      void output.send(
        { program: PROGRAM.main, procedure, type: TYPE.event, serial: 0, status: STATUS.ok },
        body,
      );
    });
  }

  /** Tries each test in turn. @throws LibvirtError no-domain */
  async search(key: string, ...tests: ((domain: Domain) => boolean)[]): Promise<Domain> {
    const domains = await this.watcher.domains();
    const [found] = tests.flatMap((test) => domains.filter(test));
    if (found) return found;
    // Scripts match the first words, which are also libvirt's.
    const message = `Domain not found: no Kemari VM matches "${printable(quote(key))}": see virsh list --all`;
    throw new LibvirtError('no-domain', message);
  }

  /** Prefers an exact match, because the files of two resources may have the same UUID by mistake. */
  find({ name, uuid }: DomainReference): Promise<Domain> {
    const hasUuid = (domain: Domain) => domain.uuid === uuid;
    return this.search(name, (domain) => hasUuid(domain) && domain.name === name, hasUuid);
  }

  /** @throws LibvirtError no-domain, wrong-state */
  async findLocal(reference: DomainReference): Promise<LocalDomain> {
    return requireLocal(await this.find(reference));
  }

  close(): void {
    this.watcher.close();
    this.streams.close();
  }
}
