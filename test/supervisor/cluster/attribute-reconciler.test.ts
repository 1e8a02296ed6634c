import { expect, test } from 'vitest';
import { AttributeReconciler } from '../../../src/supervisor/cluster/attribute-reconciler.js';
import { eventually } from '../../fixtures/eventually.js';

/** An in-memory attrd that fails a configurable number of writes. */
class Attrd {
  value: string | undefined = 'stale value';
  calls: (string | null)[] = [];
  failures = 0;

  read(): Promise<string | undefined> {
    return Promise.resolve(this.value);
  }
  async write(value: string | null): Promise<void> {
    this.calls.push(value);
    await Promise.resolve();
    if (this.failures > 0) {
      this.failures -= 1;
      throw new Error('attrd does not answer');
    }
    this.value = value ?? undefined;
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
