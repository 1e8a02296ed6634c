// What status, doctor and the metrics say about the witness, on each of three nodes.
import { beforeAll, expect, test } from 'vitest';
import { EARLY_PROPERTIES } from '../../../src/pacemaker/early-promotion.js';
import { setUpWitnesses, witnessParameter, type Witness } from '../../lab/kemari/witness.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout: 60_000, interval: 1000 };

let guest: ProtectedGuest;
let witnesses: Witness[];
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  witnesses = await setUpWitnesses(guest.lab);
  await guest.create({}, { witness: witnessParameter(guest.lab) });
});
useProtectedGuest(() => guest);

const run = (...command: string[]) => guest.lab.exec('n1', command, { timeout_ms: WAIT.timeout });
const pcs = (...words: string[]) => guest.lab.node('n1').run(['pcs', ...words]);

/** Waits until `kemari status --check` gives this result on every node. */
async function checked(exit_code: number, text: RegExp): Promise<void> {
  for (const node of guest.lab.nodes)
    await expect
      .poll(() => guest.lab.exec(node, ['kemari', 'status', '--check'], { timeout_ms: WAIT.timeout }), WAIT)
      .toMatchObject({ exit_code, stdout: expect.stringMatching(text) as string });
}

test("an armed pair passes the check, and status names Pacemaker's waits until they are removed", async () => {
  const { witness } = await guest.armed();
  await checked(0, new RegExp(`witness +armed, ${witness}\n +failover +waits for fencing: .*load-threshold`));
  expect((await run('kemari', 'metrics')).stdout).toContain(`kemari_vm_failover_waits{vm="${RESOURCE}"} 1`);
  await pcs('property', 'set', '--force', ...Object.entries(EARLY_PROPERTIES).map((pair) => pair.join('=')));
  await pcs('resource', 'meta', RESOURCE, 'requires=quorum');
  await checked(0, /witness +armed, n\d\n(?! +failover )/);
  expect((await run('kemari', 'doctor')).stdout).toContain(`ok    witness of ${RESOURCE}: the pair is armed`);
});

test('an unarmed pair fails the check until the parameter is removed', async () => {
  await Promise.all(witnesses.map((witness) => witness.stop()));
  await checked(1, /: protected[^]*witness +NOT ARMED: .*kemari-witness/);
  expect((await run('kemari', 'status', '--wait')).exit_code).toBe(0);
  expect((await run('kemari', 'doctor')).stdout).toContain(`WEAK  witness of ${RESOURCE}:`);
  expect((await run('kemari', 'metrics')).stdout).toContain(`kemari_vm_witness_armed{vm="${RESOURCE}"} 0`);
  await pcs('resource', 'update', RESOURCE, 'witness=');
  await checked(0, /^(?![^]*witness)/);
});
