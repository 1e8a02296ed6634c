import { expect, test } from 'vitest';
import {
  AttributeReconciler,
  AttributeVerifier,
} from '../../../src/supervisor/cluster/attribute-reconciler.js';
import { eventually } from '../../fixtures/eventually.js';

/** An in-memory attrd that fails a configurable number of writes. */
class Attrd {
  value: string | undefined = 'stale value';
  calls: (string | null)[] = [];
  failures = 0;

  read(): Promise<string | undefined> {
    return Promise.resolve(this.value);
  }
  set(value: string): Promise<void> {
    return this.#write(value);
  }
  remove(): Promise<void> {
    return this.#write(undefined);
  }
  async #write(value: string | undefined): Promise<void> {
    this.calls.push(value ?? null);
    await Promise.resolve();
    if (this.failures > 0) {
      this.failures -= 1;
      throw new Error('attrd does not answer');
    }
    this.value = value;
  }
}

test('deletes a stale value and then writes only on change', async () => {
  const attrd = new Attrd();
  const reconciler = new AttributeReconciler(attrd, () => undefined);
  reconciler.want(null);
  await reconciler.settle(5_000);
  reconciler.want('1000');
  reconciler.want('1000');
  await reconciler.settle(5_000);
  reconciler.want('1000');
  await reconciler.settle(5_000);
  expect(attrd.calls).toEqual([null, '1000']);
});

test('the last of several pending values wins', async () => {
  const attrd = new Attrd();
  const reconciler = new AttributeReconciler(attrd, () => undefined);
  for (const value of ['5', '10', null, '1000']) reconciler.want(value);
  await reconciler.settle(5_000);
  expect(attrd.value).toBe('1000');
  expect(attrd.calls.length).toBeLessThanOrEqual(2);
});

test('renew deletes and restores the value, even during a write', async () => {
  const attrd = new Attrd();
  const reconciler = new AttributeReconciler(attrd, () => undefined);
  reconciler.want('1000');
  reconciler.renew();
  await reconciler.settle(5_000);
  expect(attrd.calls.slice(-2)).toEqual([null, '1000']);
  reconciler.renew();
  await reconciler.settle(5_000);
  expect(attrd.calls.slice(-2)).toEqual([null, '1000']);
  const before = attrd.calls.length;
  reconciler.want(null);
  await reconciler.settle(5_000);
  reconciler.renew();
  await reconciler.settle(5_000);
  expect(attrd.calls.slice(before)).toEqual([null]);
});

test('a new value cancels a failed renewal, so a running guest keeps its score', async () => {
  const attrd = new Attrd();
  const reconciler = new AttributeReconciler(attrd, () => undefined);
  reconciler.want('1000');
  await reconciler.settle(5_000);
  attrd.failures = 1;
  const before = attrd.calls.length;
  reconciler.renew();
  reconciler.want('10000');
  await reconciler.settle(5_000);
  expect(attrd.calls.slice(before)).toEqual([null, '10000']);
  expect(attrd.value).toBe('10000');
});

test('a failed write is reported and retried', async () => {
  const attrd = new Attrd();
  attrd.failures = 1;
  const errors: string[] = [];
  const reconciler = new AttributeReconciler(attrd, (message) => errors.push(message));
  reconciler.want(null);
  await eventually('the attribute is gone', () => attrd.value === undefined);
  expect(errors).toEqual(['attrd does not answer']);
});

test('verify rewrites only a missing attribute', async () => {
  const attrd = new Attrd();
  const reconciler = new AttributeReconciler(attrd, () => undefined);
  reconciler.want('1000');
  await reconciler.settle(5_000);
  await reconciler.verify();
  expect(attrd.calls).toEqual(['1000']);
  attrd.value = undefined;
  await reconciler.verify();
  await reconciler.settle(5_000);
  expect(attrd.value).toBe('1000');
});

test('attributes are verified in turn, the score most often, and all after a mismatch', async () => {
  const queries: string[] = [];
  const make = async (name: string): Promise<[Attrd, AttributeReconciler]> => {
    const attrd = new Attrd();
    const read = (): Promise<string | undefined> => {
      queries.push(name);
      return attrd.read();
    };
    const reconciler = new AttributeReconciler(
      { read, set: (value) => attrd.set(value), remove: () => attrd.remove() },
      () => undefined,
    );
    reconciler.want(name);
    await reconciler.settle(5_000);
    return [attrd, reconciler];
  };
  const [score, disk, shown] = [await make('score'), await make('disk'), await make('shown')];
  const round = new AttributeVerifier(score[1], disk[1], shown[1]);
  for (let time = 0; time < 5; time += 1) await round.next();
  expect(queries).toEqual(['score', 'disk', 'score', 'shown', 'score']);
  queries.length = 0;
  // Simulate attrd dropping the node's attributes.
  for (const [attrd] of [score, disk, shown]) attrd.value = undefined;
  await round.next();
  expect(queries).toEqual(['disk', 'score', 'shown']);
  for (const [attrd, reconciler] of [score, disk, shown]) {
    await reconciler.settle(5_000);
    expect(attrd.value).toBeDefined();
  }
});
