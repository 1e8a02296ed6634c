// Changes of the nodes, their addresses, the Corosync links and the quorum device. Two nodes remain after each.
import fc from 'fast-check';
import { publishSyncAddress } from '../../lab/kemari/sync-network.js';
import { nodeAddress, nodeNumber } from '../../lab/networks.js';
import { addNode, readdress, removeNode, startCluster, stopCluster } from '../../lab/node-changes.js';
import { waitFor } from '../../lab/wait-for.js';
import { SIDES, otherSide, type Side } from '../fault.js';
import { WAIT, pcs, retryFailedStarts, settle, type Action, type AdminContext } from './action.js';
import { writeHostNames } from './cluster.js';
import { updateSyncAddress } from './parameters.js';

const side = fc.constantFrom(...SIDES);

/** Returns the context with the shell on the node that stays. */
const without = (context: AdminContext, leaving: Side): AdminContext => ({
  ...context,
  shell: context[otherSide(leaving)],
});

function spareOf({ guest: { lab } }: AdminContext): string {
  const spare = lab.machines.find((node) => !lab.nodes.includes(node));
  if (spare === undefined) throw new Error('the test cluster has no spare node');
  return spare;
}

/** Enters the address of a node in every source that the VM may be using. */
async function announceAddress(context: AdminContext, node: string): Promise<void> {
  await writeHostNames(context.guest.lab);
  await publishSyncAddress(context.guest.lab, node);
  await updateSyncAddress(context);
  await retryFailedStarts(context);
}

async function add(context: AdminContext, node: string): Promise<void> {
  await addNode(context.guest.lab, node);
  await announceAddress(context, node);
}

async function remove(context: AdminContext, node: string): Promise<void> {
  await removeNode(context.guest.lab, node);
  await updateSyncAddress(context);
}

const replace = (which: Side, is_added_first: boolean): Action => ({
  name: `the ${which} node is replaced by one that is added ${is_added_first ? 'before' : 'after'} its removal`,
  then: which === 'primary' ? 'moves' : 'stays',
  begin: async (given) => {
    const [context, spare] = [without(given, which), spareOf(given)];
    if (is_added_first) {
      await add(context, spare);
      await context.guest.protected();
    }
    await remove(context, context[which]);
    if (!is_added_first) await add(context, spare);
  },
});

const THIRD_NODE: Action = {
  name: 'a third node is added and removed',
  then: 'stays',
  begin: async (context) => {
    const spare = spareOf(context);
    await add(context, spare);
    await remove(context, spare);
  },
};

/** The node alternates between two addresses. */
const newAddress = (which: Side, is_in_standby: boolean): Action => ({
  name: `the ${which} node gets a new sync address${is_in_standby ? ' in standby' : ''}`,
  then: which === 'primary' && is_in_standby ? 'moves' : 'stays',
  begin: async (context) => {
    const { lab } = context.guest;
    const node = context[which];
    const [first, second] = [
      nodeAddress('sync', nodeNumber(node)),
      nodeAddress('sync', 100 + nodeNumber(node)),
    ];
    if (is_in_standby) {
      await pcs(context, `node standby ${node}`);
      await settle(context);
    }
    await readdress(lab, node, 'sync', lab.inventory.address(node, 'sync') === first ? second : first);
    await announceAddress(context, node);
    if (is_in_standby) await pcs(context, `node unstandby ${node}`);
  },
});

const restart = (which: Side): Action => ({
  name: `the cluster stack of the ${which} is stopped and started`,
  then: which === 'primary' ? 'moves' : 'stays',
  begin: ({ guest, [which]: node }) => stopCluster(guest.lab, node),
  end: ({ guest, [which]: node }) => startCluster(guest.lab, node),
});

/** As in a package update, each node stops as soon as the other one is online again. */
const rollingRestart = (first: Side): Action => ({
  name: `the cluster stack is restarted on one node after the other, first on the ${first}`,
  then: 'either',
  begin: async (context) => {
    for (const node of [context[first], context[otherSide(first)]]) {
      await stopCluster(context.guest.lab, node);
      await startCluster(context.guest.lab, node);
    }
  },
});

const QNETD_RESTART: Action = {
  name: 'corosync-qnetd is restarted',
  then: 'stays',
  begin: ({ guest }) => guest.lab.qnetd.stop(),
  end: ({ guest: { lab } }) => lab.qnetd.start(lab.nodes.map((node) => lab.node(node))),
};

function recable(which: Side, ring: 'ring' | 'ring1'): Action {
  const linkIs = ({ guest, shell }: AdminContext, wanted: 'down' | 'up') =>
    waitFor(
      `the Corosync link to be ${wanted}`,
      async () => {
        const { stdout } = await guest.lab.exec(shell, ['corosync-cfgtool', '-s']);
        return stdout.includes('disconnected') === (wanted === 'down');
      },
      WAIT,
    );
  return {
    name: `one Corosync link (${ring}) of the ${which} is recabled`,
    then: 'stays',
    begin: async (context) => {
      await context.guest.lab.power.cut(context[which], ring);
      await linkIs(context, 'down');
    },
    end: async (context) => {
      await context.guest.lab.power.uncut(context[which], ring);
      await linkIs(context, 'up');
    },
  };
}

export const NODE_ACTIONS: readonly fc.Arbitrary<Action>[] = [
  fc.tuple(side, fc.boolean()).map(([which, is_added_first]) => replace(which, is_added_first)),
  fc.constant(THIRD_NODE),
  fc.tuple(side, fc.boolean()).map(([which, is_in_standby]) => newAddress(which, is_in_standby)),
  side.map(restart),
  ...SIDES.map((first) => fc.constant(rollingRestart(first))),
  fc.constant(QNETD_RESTART),
  fc
    .tuple(side, fc.constantFrom('ring' as const, 'ring1' as const))
    .map(([which, ring]) => recable(which, ring)),
];
