import { EventEmitter } from 'node:events';
import { monotonic } from '../../common/clock.js';
import type { EngineEvent, EngineStatus } from '../../engine/messages.js';
import type { NodeState } from '../../state/attribute.js';
import { initialModel, isActive, isCibHeld, type Model, type Operation } from './model.js';

/** How the guest has come to run on this node. */
export type GuestStart =
  /** `states` are those of all nodes before the boot. */
  | {
      readonly kind: 'cold-boot';
      readonly is_forced: boolean;
      readonly states: readonly Pick<NodeState, 'generation' | 'owner' | 'sync'>[];
    }
  /** `heard_at` is the time of the last message from the old primary. */
  | { readonly kind: 'failover' | 'move'; readonly from: string | null; readonly heard_at: number };

interface Events {
  /** The model has changed. */
  change: [];
  /** About once a second. */
  tick: [];
  /** Something that the observation contains has changed. */
  stale: [];
  /** A refresh has updated the observation. */
  refreshed: [EngineStatus];
  engine: [EngineEvent];
  started: [GuestStart];
}

/** Owns the model. A part of the supervisor reaches the parts above it only by an update or an event. */
export class Store extends EventEmitter<Events> {
  #model = initialModel(monotonic());

  get model(): Model {
    return this.#model;
  }

  get isActive(): boolean {
    return isActive(this.#model);
  }

  get isCibHeld(): boolean {
    return isCibHeld(this.#model, monotonic());
  }

  isIn(operation: Operation): boolean {
    return this.#model.operations.includes(operation);
  }

  /** The writes of the changed attributes have begun when this returns. */
  update(change: Partial<Model>): void {
    if (Object.entries(change).every(([key, value]) => this.#model[key as keyof Model] === value)) return;
    this.#model = { ...this.#model, ...change };
    this.emit('change');
  }

  /** @returns the function that ends the operation. Only its first call has an effect. */
  begin(operation: Operation): () => void {
    let isOver = false;
    this.update({ operations: [...this.#model.operations, operation] });
    return () => {
      const { operations } = this.#model;
      if (!isOver) this.update({ operations: operations.toSpliced(operations.indexOf(operation), 1) });
      isOver = true;
    };
  }

  holdCibWrites(duration_ms: number): void {
    this.update({ cib_held_until: Math.max(this.#model.cib_held_until, monotonic() + duration_ms) });
  }

  /** Requests a fencing step, unless one is running or scheduled. */
  watchFencing(): void {
    this.update({ fencing: this.#model.fencing ?? 'due' });
  }
}
