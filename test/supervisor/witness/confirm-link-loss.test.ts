import { expect, test } from 'vitest';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { confirmLinkLoss, type LinkLossQueries } from '../../../src/supervisor/witness/confirm-link-loss.js';

const gives =
  <T>(value: T) =>
  () =>
    Promise.resolve(value);
const engine = (change = {}, peer = {}) =>
  gives({
    ...{ disks_wait_ms: 0, disks_refuse: false, ...change },
    peer: { silent: true, silence_ms: 1000, ...peer },
  } as EngineStatus);
const confirm = (change: Partial<LinkLossQueries> = {}) =>
  confirmLinkLoss(7, {
    ...{ report: gives('7'), ping: () => Promise.resolve(), awaitsFencing: gives(false), engine: engine() },
    ...change,
  });

test('a silence that the secondary reports is a loss of the link', async () => {
  expect(await confirm()).toBe(true);
});

test.each<[string, Partial<LinkLossQueries>]>([
  ['the secondary reports nothing', { report: gives(undefined) }],
  ['the report has another generation', { report: gives('6') }],
  ['Corosync has failed since the report', { ping: () => Promise.reject(new Error('timeout')) }],
  ['this node is about to be fenced', { awaitsFencing: gives(true) }],
  ['the link has recovered', { engine: engine({}, { silent: false }) }],
  ['the probe of the disks has only just begun', { engine: engine({}, { silence_ms: 700 }) }],
  ['the probe of the disks has no answer yet', { engine: engine({ disks_wait_ms: 300 }) }],
  ['the disks return errors', { engine: engine({ disks_refuse: true }) }],
])('it is none if %s', async (_, change) => {
  expect(await confirm(change)).toBe(false);
});
