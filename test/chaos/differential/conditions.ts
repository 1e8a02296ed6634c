// The ordinary conditions under which a fault strikes.
import { rm, writeFile } from 'node:fs/promises';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { waitFor } from '../../lab/wait-for.js';
import type { Condition } from './scenario.js';
import { nodeOf, WAIT, type Cast, type Site } from './site.js';

/** For this many seconds after its first request, every fence device fails. See fence_lab. */
const FENCE_FAILURE = { path: '/srv/fence_lab.fails_s', seconds: '7' };
/** While this file exists, the DC updates a node attribute every second. Each update aborts the transition. */
const BUSY = '/srv/busy';
const OTHERS = ['other', 'follower'] as const;

type End = () => Promise<unknown>;

/** @returns the function that ends the condition. It needs all machines to be on. */
export async function beginCondition(site: Site, cast: Cast, condition: Condition): Promise<End> {
  const { lab } = site;
  switch (condition.kind) {
    case 'none':
      return () => Promise.resolve();
    case 'in standby': {
      const node = nodeOf(cast, condition.node);
      await site.run('pcs', 'node', 'standby', node);
      await settleWithout(site, node);
      return () => waitFor('the end of the standby', () => site.run('pcs', 'node', 'unstandby', node), WAIT);
    }
    case 'stopped': {
      const node = nodeOf(cast, condition.node);
      await stopCluster(lab, node);
      await settleWithout(site, node);
      return () => startCluster(lab, node);
    }
    case 'the witness is down':
      return await stopWitnesses(site);
    case 'the fence device fails at first': {
      const path = lab.onDisk('n1', FENCE_FAILURE.path);
      await writeFile(path, FENCE_FAILURE.seconds);
      return () => Promise.all([path, `${path}.since`].map((file) => rm(file, { force: true })));
    }
    case 'the DC is busy':
      return await keepDcBusy(site);
    case 'other resources have constraints':
      return await addOtherResources(site, cast);
  }
}

/** Waits until the guest has left `absent`, and is protected as far as the other nodes allow. */
async function settleWithout(site: Site, absent: string): Promise<void> {
  const { lab, guest } = site;
  if (lab.nodes.length > 2) await site.ready(absent);
  else {
    const other = guest.other(absent);
    await guest.promotedOn(other);
    await guest.state(other, ['solo']);
    await lab.idle(other);
  }
}

async function stopWitnesses(site: Site): Promise<End> {
  const { witnesses } = site;
  await Promise.all(witnesses.map((witness) => witness.stop()));
  const isDisarmed = async () => (await site.nodesAt('bound', 'armed', 'retired')).length === 0;
  await waitFor('the pair to release its ticket', isDisarmed, WAIT);
  return () => Promise.all(witnesses.map((witness) => witness.start()));
}

/** Under load, the DC of a small cluster runs one action at a time. batch-limit=1 has that effect on any machine. */
async function keepDcBusy(site: Site): Promise<End> {
  const { lab } = site;
  const property = ['crm_attribute', '--name', 'batch-limit'];
  await site.run(...property, '--update', '1');
  await writeFile(lab.onDisk('n1', BUSY), '');
  const { dc = 'n1' } = await lab.status('n1');
  const loop = `while [ -e ${BUSY} ]; do attrd_updater -n busy -U $SECONDS; sleep 1; done`;
  await lab.node(dc).run(['bash', '-c', 'setsid bash -c "$0" </dev/null >/dev/null 2>&1 &', loop]);
  return async () => {
    await rm(lab.onDisk('n1', BUSY));
    await waitFor('the removal of batch-limit', () => site.run(...property, '--delete'), WAIT);
  };
}

/** Adds a resource that prefers the primary's node, and one that follows it. Both must run again after the fault. */
async function addOtherResources(site: Site, { primary }: Cast): Promise<End> {
  const [first, second] = OTHERS;
  const resources = OTHERS.map(
    (id) => `<primitive id="${id}" class="ocf" provider="pacemaker" type="Dummy"/>`,
  );
  const constraints = [
    `<rsc_location id="${first}-node" rsc="${first}" node="${primary}" score="100"/>`,
    `<rsc_colocation id="${first}-colocation" rsc="${second}" with-rsc="${first}" score="INFINITY"/>`,
    `<rsc_order id="${first}-order" first="${first}" then="${second}"/>`,
  ];
  const xml = `<configuration><resources>${resources.join('')}</resources><constraints>${constraints.join('')}</constraints></configuration>`;
  await site.run('cibadmin', '--modify', '--allow-create', '--xml-text', xml);
  await waitFor('the other resources to start', () => nodeOfOthers(site, primary), WAIT);
  return async () => {
    await waitFor('the other resources to recover', () => nodeOfOthers(site, 'n1'), WAIT);
    const xpath = OTHERS.map((id) => `//*[@rsc='${id}' or @first='${id}'] | //primitive[@id='${id}']`);
    await site.run('cibadmin', '--delete-all', '--force', '--xpath', xpath.join(' | '));
  };
}

/** The node that runs both other resources, as `observer` sees it. */
export async function nodeOfOthers({ lab }: Site, observer: string): Promise<string | undefined> {
  const { instances } = await lab.status(observer);
  return instances.find(({ resource, role }) => resource === OTHERS[1] && role === 'Started')?.node;
}
