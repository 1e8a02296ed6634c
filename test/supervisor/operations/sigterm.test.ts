import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { pathsOf } from '../../../src/common/paths.js';
import { SerialQueue } from '../../../src/common/serial-queue.js';
import { SigtermWatch } from '../../../src/supervisor/operations/sigterm.js';
import { Store } from '../../../src/supervisor/model/store.js';

vi.mock('../../../src/common/process-identity.js', () => ({ hasPendingSigterm: () => true }));

test.for([
  ['in-sync', false, true],
  ['solo', false, true],
  ['protected', false, false],
  ['frozen', false, false],
  ['frozen', true, true],
])(
  'in the state %s, with an outdate notice: %s, the stop is clean: %s',
  async ([state, hasNotice, isClean]) => {
    const [stop, abandon] = [vi.fn(() => Promise.resolve()), vi.fn()];
    const session = { engine: {}, status: () => Promise.resolve({ state, generation: 3 }) };
    const store = new Store();
    if (hasNotice) store.update({ outdate_notice: 3 });
    const watch = new SigtermWatch(
      {
        store,
        log: pino({ level: 'silent' }),
        paths: pathsOf('vm1', { KEMARI_RUN_DIR: '/nonexistent' }),
      } as never,
      { local: { session }, queue: new SerialQueue(), abandon } as never,
      { stop } as never,
    );
    expect(await Promise.all([watch.check(), watch.check()])).toEqual([isClean, isClean]);
    expect(stop.mock.calls).toEqual(isClean ? [[limits.sigterm_shutdown_ms, 'acpi']] : []);
    expect(abandon).toHaveBeenCalledTimes(isClean ? 0 : 1);
  },
);
