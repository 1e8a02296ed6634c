// Stalls that outlast the timeout of every monitor. Each begins with a monitor, so that this one times out for certain.
import fc from 'fast-check';
import { stall, type Stall } from '../../lab/stall.js';
import { SIDES, type Side } from '../fault.js';
import { pcs, settle, type Action } from './action.js';

/** The longest timeout is 30 s, and a secondary's monitor times out at most 30 s after the stall has begun. */
const seconds = fc.integer({ min: 33, max: 45 });
const ofPrimary = fc.constantFrom<Stall['from']>('the level 20 monitor', 'the level 0 monitor');

const stalled = (sides: readonly Side[], from: fc.Arbitrary<Stall['from']>) =>
  fc.record({ seconds, from }).map((timing): Action => ({
    name: `${sides.length > 1 ? 'both hosts stall' : `the ${sides.join()} host stalls`} for ${timing.seconds} s, from ${timing.from} on`,
    then: sides.includes('primary') ? 'either' : 'stays',
    begin: (context) => stall(context.guest.lab, { ...timing, nodes: sides.map((side) => context[side]) }),
    end: async (context) => {
      await settle(context);
      await pcs(context, 'resource cleanup');
    },
  }));

export const STALLS: readonly fc.Arbitrary<Action>[] = [
  stalled(['primary'], ofPrimary),
  stalled(['secondary'], fc.constant("the secondary's monitor")),
  stalled(SIDES, fc.constant('the level 20 monitor')),
  stalled(SIDES, fc.constant('the level 0 monitor')),
];
