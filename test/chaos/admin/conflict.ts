// A second VM whose copied domain XML still names the guest's disk. It must not boot while the guest changes its node.
import fc from 'fast-check';
import { domainPath, domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { settledAfterFencing } from '../pending-fencing.js';
import { WAIT, run, settle, type Action, type AdminContext } from './action.js';
import { deleteSecondVm } from './other-resources.js';

type Event = (context: AdminContext) => Promise<unknown>;

const EVENTS: Readonly<Record<string, Event>> = {
  'a move': (context) => run(context, ...moveCommand(context.guest.resource, context.secondary)),
  "the loss of the primary's QEMU": ({ guest, primary }) => guest.killQemu(primary),
  'the loss of the primary host': ({ guest, primary }) => guest.lab.power.crash(primary),
};

async function createCopy(context: AdminContext, { lab, resource }: ProtectedGuest): Promise<void> {
  const original = await run(context, 'cat', domainPath(context.guest.resource));
  const disk = /<disk .*?<\/disk>/s.exec(original)?.[0] ?? '';
  await writeDomain(lab, resource, domainXml({ number: 2 }).replace('<devices>', `$&${disk}`));
  await run(context, ...createCommand(resource, { disk_mode: context.disk_mode }));
}

async function waitForRefusal({ guest, secondary }: AdminContext, copy: ProtectedGuest): Promise<void> {
  const namesOwner = async () => {
    const { stdout } = await copy.lab.exec(secondary, ['kemari', 'status', '--json', copy.resource]);
    if (stdout.includes(`the VM ${guest.resource} owns`)) return true;
    throw new Error(stdout);
  };
  await waitFor(`the refusal of ${copy.resource}`, namesOwner, { ...WAIT, interval_ms: 1000 });
}

const conflictDuring = ([name, event]: [string, Event]): Action => ({
  name: `a conflicting VM names the same disk during ${name}`,
  then: 'moves',
  begin: async (context) => {
    const { guest, secondary } = context;
    const copy = new ProtectedGuest(guest.lab, 2);
    // The logs also cover the second VM of other steps.
    const promotions = await copy.promotions();
    await createCopy(context, copy);
    await waitForRefusal(context, copy);
    await settle(context);
    await event(context);
    await guest.promotedOn(secondary, WAIT.timeout_ms);
    await settledAfterFencing(guest.lab, WAIT.timeout_ms);
    await guest.protected();
    if ((await copy.promotions()) > promotions)
      throw new Error(`${copy.resource} has booted from the disk of ${guest.resource}`);
    await waitForRefusal(context, copy);
  },
  end: deleteSecondVm,
});

export const CONFLICT: fc.Arbitrary<Action> = fc.constantFrom(...Object.entries(EVENTS)).map(conflictDuring);
