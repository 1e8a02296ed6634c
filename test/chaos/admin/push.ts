// Pushes of the original declaration, which delete everything that the agent or an earlier step has added to the resources.
import { pushDeclaration, waitForAddedSettings } from '../../lab/kemari/push.js';
import { createCommand } from '../../lab/kemari/resource.js';
import type { Fault } from '../fault.js';
import { cloneOf, demotesOnUpdate, type Action, type AdminContext } from './action.js';
import { CREATE_STORAGE, storageConstraints } from './cluster.js';

async function push(context: AdminContext): Promise<void> {
  const { guest, shell, disk_mode } = context;
  if (await demotesOnUpdate(context)) context.allowMove();
  const vm = createCommand(guest.resource, { disk_mode }).slice(1).join(' ');
  const lines = [CREATE_STORAGE, vm, ...storageConstraints(cloneOf(context))];
  await pushDeclaration(guest.lab, shell, lines.map((line) => `pcs ${line}`).join('\n'));
}

export const PUSH: Action = {
  name: 'the original declaration is pushed',
  then: 'stays',
  begin: push,
  end: ({ guest, shell }) => waitForAddedSettings(guest.lab, shell, guest.resource),
};

/** Begins a step without waiting for the agent to restore its settings. */
export const afterPush = (step: Fault<AdminContext>): Fault<AdminContext> => ({
  ...step,
  name: `${PUSH.name}, and at once: ${step.name}`,
  // Without interleave, a start of the storage on another node causes a switchover.
  then: step.then === 'moves' ? 'moves' : 'either',
  begin: async (context) => {
    await push(context);
    await step.begin(context);
  },
});
