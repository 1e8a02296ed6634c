// Observes the guest and the fencing on a site. Each command costs an emulated host seconds, so the waits poll seldom.
import { readFile } from 'node:fs/promises';
import { descendants, parseXml } from '../../../src/common/xml.js';
import { WAIT } from '../../host-vm/site/host.js';
import type { Site } from '../../host-vm/site/site.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { say } from '../host-vm-cluster.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

export interface Pair {
  readonly primary: string;
  readonly secondary: string;
  readonly armed: boolean;
}

export const SELDOM = { ...WAIT, interval_ms: 5000 };

export class SbdCluster {
  readonly site: Site;
  readonly guest: ProtectedGuest;

  constructor(site: Site) {
    this.site = site;
    this.guest = new ProtectedGuest(site.lab);
  }

  /** Waits until `kemari status --check` passes on `node`. With a witness, the pair is then armed too. */
  async protected(node = 'n1'): Promise<Pair> {
    // The command's own polling would take the CPU from the initial sync.
    const log = this.site.onDisk(node, `/var/log/kemari/${RESOURCE}.log`);
    const hasSynced = async () => {
      const state = [...(await readFile(log, 'utf8')).matchAll(/"state":"([\w-]+)"/g)].at(-1)?.[1];
      return state === 'protected' || state === 'in-sync';
    };
    await waitFor(`the initial sync on ${node}`, hasSynced, WAIT);
    const command = ['kemari', 'status', RESOURCE, '--json', '--wait', '--check', '--timeout', '200'];
    const { protection } = JSON.parse(await this.site.node(node).run(command)) as {
      protection: { primary: string; witness?: { armed: boolean } };
    };
    const { primary, witness } = protection;
    say(`the guest is protected on ${primary}`);
    return { primary, secondary: this.guest.other(primary), armed: witness?.armed ?? false };
  }

  /** Moves the guest to `primary` unless it runs there. */
  async moveTo(primary: string): Promise<Pair> {
    const pair = await this.protected();
    if (pair.primary === primary) return pair;
    await this.site.node(primary).run(moveCommand(RESOURCE, primary));
    return this.protected(primary);
  }

  /** Counts the fencings of `target` that the other node knows. */
  async fencings(target: string): Promise<Record<'pending' | 'success' | 'failed', number>> {
    const command = ['stonith_admin', '--history', target, '--verbose', '--output-as=xml'];
    const history = parseXml(await this.site.node(this.guest.other(target)).run(command));
    const count = (status: string) =>
      [...descendants(history, 'fence_event')].filter(({ attributes }) => attributes.get('status') === status)
        .length;
    return { pending: count('pending'), success: count('success'), failed: count('failed') };
  }

  /** Returns a view of the next fencing of `target`. */
  async nextFencing(target: string): Promise<Fencing> {
    const before = await this.fencings(target);
    const state = async () => {
      const { pending, success, failed } = await this.fencings(target);
      if (failed > before.failed) return 'failed';
      if (success > before.success) return 'success';
      return pending > 0 ? 'pending' : undefined;
    };
    const result = async () => {
      const found = await state();
      return found === 'pending' ? undefined : found;
    };
    return {
      state: () => waitFor(`a fencing of ${target}`, state, WAIT),
      result: () => waitFor(`the end of the fencing of ${target}`, result, SELDOM),
    };
  }
}

export interface Fencing {
  /** Waits until the fencing has begun, and returns its present state. */
  readonly state: () => Promise<'pending' | 'success' | 'failed'>;
  /** Waits until the fencing has ended. */
  readonly result: () => Promise<'success' | 'failed'>;
}
