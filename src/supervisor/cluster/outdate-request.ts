import type { Logger } from 'pino';
import { attributeName } from '../../common/node-attributes.js';
import { messageOf } from '../../common/error.js';
import { formatToken, type OutdateToken } from '../../fencing/outdate-token.js';
import { deletePrivateAttribute, setPrivateAttribute } from '../../pacemaker/tools.js';
import type { Launch } from '../../state/launch.js';

/** The node attribute through which this node asks its peers to mark their replicas outdated. */
export class OutdateRequest {
  readonly #attribute: string;
  readonly #node: string;
  readonly #log: Logger;
  /** Initially true, because an earlier supervisor may have left a request. */
  #mayExist = true;

  constructor({ resource, node }: Launch, log: Logger) {
    this.#attribute = attributeName('outdate_request', resource);
    this.#node = node;
    this.#log = log;
  }

  async send(value: OutdateToken): Promise<void> {
    this.#mayExist = true;
    await setPrivateAttribute(this.#attribute, this.#node, formatToken(value));
  }

  async remove(): Promise<void> {
    await deletePrivateAttribute(this.#attribute, this.#node);
  }

  /** Removes any request when the local guest stops or fails. Never throws. */
  async withdraw(): Promise<void> {
    if (!this.#mayExist) return;
    this.#mayExist = false;
    await this.remove().catch((error: unknown) => {
      this.#log.info({ guardian: messageOf(error) }, 'failed to withdraw the outdate request');
    });
  }
}
