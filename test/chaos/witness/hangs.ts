// Stops processes of the primary together with a fault of the secondary or the sync link. `../faults.ts` has the single hangs.
import { setTimeout as sleep } from 'node:timers/promises';
import { signal, type Process } from '../fault.js';
import { permanentHang, temporaryHang } from '../faults.js';
import { cut, uncut } from '../sequences/steps.js';
import { answers, witnessDoes, type WitnessFault } from './steps.js';

/** Exceeds the threshold of a hang, but none of the long limits. */
const HOLDS_MS = 3000;

/** No replica can take over, so the guest must wait for its own processes. */
const withSecondary = (what: Process, other: Process): WitnessFault => ({
  name: `${what} of the primary and ${other} of the secondary hang together`,
  then: 'stays',
  begin: async (context) => {
    await signal(context, 'secondary', other, 'STOP');
    await signal(context, 'primary', what, 'STOP');
    await sleep(HOLDS_MS);
    await signal(context, 'primary', what, 'CONT');
    await signal(context, 'secondary', other, 'CONT');
  },
});

const withoutWitness = (what: Process): WitnessFault => ({
  name: `${what} of the primary and the witness hang together`,
  then: 'moves',
  begin: async (context) => {
    await Promise.all([witnessDoes(context, 'hang'), permanentHang('primary', what).begin(context)]);
    await answers(context);
  },
  end: (context) => witnessDoes(context, 'unhang'),
});

const withoutLink = (what: Process): WitnessFault => ({
  name: `${what} of the primary hangs temporarily, and the sync link fails`,
  holds_ms_max: HOLDS_MS,
  begin: async (context) => {
    await temporaryHang('primary', what).begin(context);
    await cut(context, 'primary', 'sync');
  },
  end: async (context) => {
    await temporaryHang('primary', what).end?.(context);
    await uncut(context, 'primary', 'sync');
  },
});

export const HANGS: readonly WitnessFault[] = [
  withSecondary('engine', 'QEMU'),
  withSecondary('QEMU', 'supervisor'),
  ...(['engine', 'QEMU'] as const).flatMap((what) => [withoutWitness(what), withoutLink(what)]),
];
