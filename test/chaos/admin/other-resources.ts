// Other resources: the storage clone, services that are tied to the VM by constraints, and a second VM.
import fc from 'fast-check';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { SIDES, type Side } from '../fault.js';
import { STORAGE, cloneOf, pcs, run, settle, type Action, type AdminContext } from './action.js';

const CREATE = 'resource create service ocf:pacemaker:Dummy';

/** Removing the constraints first keeps the stop of the service from stopping the resources that follow it. */
async function deleteService(context: AdminContext): Promise<void> {
  await settle(context);
  await run(
    context,
    'cibadmin',
    '--delete-all',
    '--force',
    '--xpath',
    "//constraints/*[starts-with(@id,'tie-')]",
  );
  await pcs(context, 'resource delete service');
}

/** Such as a proxy that runs beside the guest. */
const FOLLOWER: Action = {
  name: 'a service is ordered after the promotion and colocated with the Promoted role',
  then: 'stays',
  overlaps: true,
  begin: async (context) => {
    await pcs(context, CREATE);
    await pcs(context, `constraint order promote ${cloneOf(context)} then start service id=tie-order`);
    await pcs(
      context,
      `constraint colocation add service with Promoted ${cloneOf(context)} id=tie-colocation`,
    );
  },
  end: deleteService,
};

const PREREQUISITE: Action = {
  name: 'the VM is ordered after another clone and colocated with it',
  then: 'stays',
  begin: async (context) => {
    await pcs(context, `${CREATE} clone`);
    // A mandatory constraint on a resource that is not running asks for a restart.
    await settle(context);
    await pcs(context, `constraint order service-clone then ${cloneOf(context)} id=tie-order`);
    await pcs(context, `constraint colocation add ${cloneOf(context)} with service-clone id=tie-colocation`);
  },
  end: deleteService,
};

/** The text stays in the CIB for the following steps. */
const describe = (text: string): Action => ({
  name: `the storage gets the description ${JSON.stringify(text)}`,
  then: 'stays',
  overlaps: true,
  begin: (context) => pcs(context, `resource meta ${STORAGE}-clone`, `description=${text}`),
});

const storageFails = (side: Side): Action => ({
  name: `the storage restarts on the ${side}`,
  then: side === 'primary' ? 'either' : 'stays',
  begin: (context) => run(context, 'crm_resource', '--fail', '--resource', STORAGE, '--node', context[side]),
  end: async (context) => {
    await settle(context);
    await pcs(context, `resource cleanup ${STORAGE}`);
  },
});

const storageBanned = (side: Side): Action => ({
  name: `the storage is banned from the ${side}`,
  then: side === 'primary' ? 'moves' : 'stays',
  begin: async (context) => {
    await pcs(context, `resource ban ${STORAGE}-clone ${context[side]}`);
    await settle(context);
  },
  end: (context) => pcs(context, `resource clear ${STORAGE}-clone`),
});

export async function deleteSecondVm(context: AdminContext): Promise<void> {
  const { lab } = context.guest;
  await pcs(context, 'resource delete vm2');
  await settle(context);
  for (const node of lab.machines) await lab.node(node).run(['rm', '-rf', '/var/lib/kemari/vm2']);
}

const SECOND_VM: Action = {
  name: 'a second VM is created and deleted',
  then: 'stays',
  begin: async (context) => {
    const { lab } = context.guest;
    const second = new ProtectedGuest(lab, 2);
    await writeDomain(lab, second.resource, domainXml({ number: 2 }));
    // A guest that is still booting would miss the power button.
    await run(context, ...createCommand(second.resource, { force_stop: 'true' }));
    await second.protected();
  },
  end: deleteSecondVm,
};

export const OTHER_RESOURCE_ACTIONS: readonly fc.Arbitrary<Action>[] = [
  fc.constant(FOLLOWER),
  fc.constant(PREREQUISITE),
  // Pacemaker 2.1.5 cannot read its own messages if markup follows a character outside ASCII.
  fc.constantFrom('<rack 3> & "A" B\uFFFDro \u{1F5C4}', 'Z\uFFFDrich').map(describe),
  fc.constantFrom(...SIDES).map(storageFails),
  fc.constantFrom(...SIDES).map(storageBanned),
  fc.constant(SECOND_VM),
];
