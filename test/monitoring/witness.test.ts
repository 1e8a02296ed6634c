import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { awaitArming, unarmed } from '../../src/cli/check-protection.js';
import { examineWitness } from '../../src/doctor/examine-witness.js';
import { localInstanceOf } from '../../src/monitoring/local-instance.js';
import type { Overview, Protection } from '../../src/monitoring/overview.js';
import { summarize } from '../../src/monitoring/summary.js';
import { settingsWait, witnessOf } from '../../src/monitoring/witness.js';
import { parseCib } from '../../src/pacemaker/cib.js';
import type { WitnessStatus } from '../../src/state/witness-attribute.js';

const ARMED: WitnessStatus = { armed: true, host: 'n4', reason: null, failover_waits: null };
const DOWN: WitnessStatus = { armed: false, host: null, reason: 'no witness answers', failover_waits: null };
const SHARED: WitnessStatus = { ...ARMED, failover_waits: 'vda is shared' };
const PROTECTED: Protection = {
  ...{ protected: true, state: 'protected', since_ms: 0, reason: null, next_step: null, primary: 'n2' },
  nodes: [
    { node: 'n1', role: 'secondary', status: 'in sync', last_failure: null },
    { node: 'n2', role: 'primary', status: 'protected', last_failure: null },
    { node: 'n3', role: 'secondary', status: 'empty', last_failure: null },
    { node: 'n4', role: null, status: 'standby', last_failure: null },
  ],
};

function overviewOf(change: Partial<Protection>): Overview {
  const local = { ...localInstanceOf({}), read_at_ms: 0 };
  const protection = { ...PROTECTED, ...change };
  return {
    cluster: 'unused',
    vms: [{ resource: 'vm1', protection, local, is_local: false, host_hazards: [] }],
  };
}

test.each<[string, Record<string, WitnessStatus>, Partial<WitnessStatus> | undefined]>([
  ['no parameter', {}, undefined],
  ['a leftover attribute', { n4: ARMED }, undefined],
  ['an unarmed spare node', { n1: ARMED, n2: ARMED, n3: DOWN }, ARMED],
  ['an unarmed replica', { n1: DOWN, n2: ARMED }, { armed: false, reason: 'n1: no witness answers' }],
  ['one reason of both nodes', { n1: DOWN, n2: DOWN }, DOWN],
  ['a missing report', { n2: DOWN }, { reason: expect.stringMatching(/^n1 reports no witness/) as string }],
  ['a shared disk', { n1: SHARED, n2: ARMED }, SHARED],
])('the status of a pair with %s', (_name, reports, expected) => {
  const pair = witnessOf(PROTECTED, new Map(Object.entries(reports)));
  expect(pair).toEqual(expected && expect.objectContaining(expected));
});

test('a primary without a replica is not armed, whatever it last published', () => {
  const alone = { state: 'unprotected', nodes: PROTECTED.nodes.slice(1) } as const;
  expect(witnessOf(alone, new Map([['n2', ARMED]]))).toMatchObject({
    armed: false,
    reason: 'the VM is not protected',
  });
});

test("Pacemaker's defaults make a failover wait", () => {
  const cib = parseCib(readFileSync(new URL('../fixtures/cib/protected.xml', import.meta.url), 'utf8'));
  expect(settingsWait(cib, 'vm1')).toMatch(/vm1 requires fencing.*load-threshold.*: run kemari tune$/);
});

test.each([
  [ARMED, /witness +armed, n4$/, { verdict: 'good' }],
  [DOWN, /witness +NOT ARMED: no witness answers$/, { verdict: 'weak' }],
  [SHARED, /failover +waits for fencing: vda is shared$/, { verdict: 'good', note: true }],
])('status, --check and doctor report %o', (witness, line, finding) => {
  const protection = { ...PROTECTED, witness };
  expect(summarize({ resource: 'vm1', protection })).toMatch(line);
  expect(unarmed(overviewOf({ witness }))).toHaveLength(witness.armed ? 0 : 1);
  expect(examineWitness({ protection: new Map([['vm1', protection]]) })).toMatchObject([finding]);
});

test('without the parameter, nothing mentions a witness', () => {
  expect(summarize({ resource: 'vm1', protection: PROTECTED })).not.toMatch(/witness|failover/);
  expect(unarmed(overviewOf({}))).toEqual([]);
  expect(examineWitness({ protection: new Map([['vm1', PROTECTED]]) })).toEqual([]);
});

test('--check waits for a pair to arm only if its protection has just begun', async () => {
  const later = overviewOf({ witness: ARMED });
  const read = () => Promise.resolve(later);
  const old = overviewOf({ witness: DOWN });
  expect(await awaitArming(old, read)).toBe(old);
  expect(await awaitArming(overviewOf({ witness: DOWN, since_ms: Date.now() }), read)).toBe(later);
});
