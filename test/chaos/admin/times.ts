// A wall clock steps, or the state directory loses its file times. Neither may decide which node boots the guest.
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import fc from 'fast-check';
import { SITE_STOPS, startSite, stopSite, type SiteStop } from '../../lab/site.js';
import { SIDES, type Side } from '../fault.js';
import type { Action, AdminContext } from './action.js';
import { stopNode } from './rollbacks.js';
import { stateDirectoryOf } from './used-files.js';

const AN_HOUR_S = 3600;
/** Covers several sync points. */
const STEP_MS = 5000;

function clockStep(side: Side): Action {
  return {
    name: `clock step of the ${side}: an hour ahead, and then an hour behind`,
    then: 'stays',
    begin: async (context) => {
      for (const offset_s of [AN_HOUR_S, -AN_HOUR_S]) {
        await context.guest.lab.setClock(context[side], offset_s);
        await context.writeDistantBlock();
        await sleep(STEP_MS);
      }
    },
    end: (context) => context.guest.lab.setClock(context[side], 0),
  };
}

export const CLOCK_STEP: fc.Arbitrary<Action> = fc.constantFrom(...SIDES).map(clockStep);

/** Gives every file the present time, as a restore with `cp -r` does. The node must be off. */
async function loseFileTimes({ guest }: AdminContext, node: string): Promise<void> {
  await guest.lab.note(node, 'loss of file times');
  await execa('find', [guest.lab.onDisk(node, stateDirectoryOf(guest)), '-exec', 'touch', '{}', '+']);
}

function lossOnNode([side, how]: readonly [Side, SiteStop]): Action {
  return {
    name: `loss of file times on the ${side}, after ${how} of that node`,
    then: 'either',
    begin: async (context) => {
      await stopNode(context, context[side], how);
      await loseFileTimes(context, context[side]);
      await startSite(context.guest.lab);
    },
  };
}

const LOSS_ON_ALL_NODES: Action = {
  name: 'loss of file times on all nodes, after a power failure of the cluster',
  then: 'either',
  mayReboot: true,
  begin: async (context) => {
    const { lab } = context.guest;
    await stopSite(lab, 'a power failure');
    for (const node of lab.nodes) await loseFileTimes(context, node);
    await startSite(lab);
  },
};

export const FILE_TIMES_LOSS: fc.Arbitrary<Action> = fc.oneof(
  fc.tuple(fc.constantFrom(...SIDES), fc.constantFrom(...SITE_STOPS)).map(lossOnNode),
  fc.constant(LOSS_ON_ALL_NODES),
);
