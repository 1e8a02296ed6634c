// Faults that leave the replica's memory intact, but can make a failover useless: cut uplinks, detached ports and dead
// helper processes. They last until Kemari or `end` repairs them. See status-check.ts.
import { setTimeout as sleep } from 'node:timers/promises';
import { cutUplink, recreateBridge, restoreUplink } from '../lab/guest-network.js';
import {
  SIDES,
  answersAgain,
  signal,
  type Fault,
  type FaultContext,
  type Process,
  type Side,
} from './fault.js';
import { hasDisk, type GuestKind } from './guest.js';

const setUplinks = (context: FaultContext, sides: readonly Side[], change: typeof cutUplink) =>
  Promise.all(sides.map((side) => change(context.guest.lab, context[side])));

const nameOf = (sides: readonly Side[]) =>
  sides.length > 1 ? 'uplinks of both hosts' : `uplink of the ${sides.join()} host`;

const uplinksCut = (...sides: readonly Side[]): Fault => ({
  name: `${nameOf(sides)} cut`,
  then: sides.includes('secondary') ? 'stays' : 'moves',
  begin: async (context) => {
    await setUplinks(context, sides, cutUplink);
    if (sides.length === 1) await answersAgain(context);
  },
  end: (context) => setUplinks(context, sides, restoreUplink),
});

/** The times without carrier. They lie on both sides of the time after which Kemari acts. */
const FLAPS_MS = [300, 1000, 2500];
const BETWEEN_FLAPS_MS = 700;

/** The last flap lasts, so that the status check meets an uplink that is down. */
const uplinksFlap = (...sides: readonly Side[]): Fault => {
  const cut = uplinksCut(...sides);
  return {
    ...cut,
    name: `${nameOf(sides)} flapping, then cut`,
    begin: async (context) => {
      for (const down_ms of FLAPS_MS) {
        await setUplinks(context, sides, cutUplink);
        await sleep(down_ms);
        await setUplinks(context, sides, restoreUplink);
        await sleep(BETWEEN_FLAPS_MS);
      }
      await cut.begin(context);
    },
  };
};

const bridgeRecreated = (side: Side): Fault => ({
  name: `bridge of the ${side} host recreated`,
  then: 'stays',
  begin: async (context) => {
    await recreateBridge(context.guest.lab, context[side]);
    await answersAgain(context);
  },
});

const helperKilled = (side: Side, what: Process, then: NonNullable<Fault['then']>): Fault => ({
  name: `${what} of the ${side} killed`,
  then: side === 'primary' ? then : 'stays',
  begin: (context) => signal(context, side, what, 'KILL'),
});

/** A secondary opens a shared disk only at its promotion. */
function sidesWithStorageDaemon(kind: GuestKind): readonly Side[] {
  if (!hasDisk(kind) || kind.format === 'raw') return [];
  return kind.disk === 'shared' ? ['primary'] : SIDES;
}

/** Returns the faults that apply to a guest. */
export const lastingFaults = (kind: GuestKind): readonly Fault[] =>
  [
    ...[uplinksCut, uplinksFlap].flatMap((fault) => [fault('primary'), fault('secondary'), fault(...SIDES)]),
    ...SIDES.map(bridgeRecreated),
    ...SIDES.map((side) => helperKilled(side, 'nft', 'stays')),
    ...(kind.compare ? [] : SIDES).map((side) => helperKilled(side, 'swtpm', 'moves')),
    ...sidesWithStorageDaemon(kind).map((side) => helperKilled(side, 'storage daemon', 'moves')),
  ].map((fault) => ({ ...fault, name: `lasting fault: ${fault.name}`, lasts: true }));
