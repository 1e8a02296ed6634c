// Checks how Pacemaker schedules our scores and failures, using crm_simulate on modified copies of a live CIB. The
// resource has the recommended settings. Some tests remove on-fail=demote to show why it is needed.
import { afterAll, beforeAll, expect, test } from 'vitest';
import { attributeName } from '../../../src/common/node-attributes.js';
import { formatConstraint } from '../../../src/pacemaker/fencing-constraint.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

let guest: ProtectedGuest;
let primary: string;
let secondary: string;
let cib: string;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
  await guest.lab.settled(60_000);
  primary = await guest.protected();
  secondary = guest.other(primary);
  // Injected operations must follow a recorded monitor of the promoted instance.
  const monitored = async () => {
    await guest.lab.idle(primary);
    const xml = await guest.lab.node(primary).run(['cibadmin', '--query']);
    return MONITORED.test(xml) && xml.split(attributeName('generation', RESOURCE)).length > 2 && xml;
  };
  cib = await waitFor('a monitor of the primary in the CIB', monitored, { timeout_ms: 60_000 });
});
afterAll(() => guest.lab.down());

/** A recurring monitor that found the promoted instance (its exit code is 8). */
const MONITORED = new RegExp(`<lrm_rsc_op id="${RESOURCE}_monitor_\\d+"[^>]* rc-code="8"`);
const SAVED = '/tmp/saved.xml';
const AFTERWARDS = '/tmp/afterwards.xml';

/** Returns the actions that crm_simulate schedules, except monitors, cancellations and fence device actions. */
async function simulate(xml: string, ...injected: readonly string[]): Promise<string[]> {
  const node = guest.lab.node(primary);
  await node.run(['tee', SAVED], { input: xml });
  const files = ['--xml-file', SAVED, `--save-output=${AFTERWARDS}`];
  const output = await node.run(['crm_simulate', '--simulate', ...files, ...injected]);
  const actions = [
    ...output.matchAll(/^ *\* (?:Resource action: (\S+) +(\S+) on (\S+)|(Fencing) (\S+) .*)$/gm),
  ];
  return actions
    .map(([, resource, action, on, fencing, whom]) =>
      fencing === undefined
        ? `${resource === RESOURCE ? '' : `${resource ?? ''} `}${action ?? ''} ${on ?? ''}`
        : `fence ${whom ?? ''}`,
    )
    .filter((action) => !/^(monitor|cancel|fence-)/.test(action));
}

/** The CIB after the actions of the last simulation. */
function afterwards(): Promise<string> {
  return guest.lab.node(primary).run(['cat', AFTERWARDS]);
}

/** Restores Pacemaker's default failure handling. */
function withoutOnFail(xml: string): string {
  const less = xml.replaceAll(' on-fail="demote"', '');
  expect(less).not.toBe(xml);
  return less;
}

/** The CIB without the promotion score of a node. */
function withoutScore(node: string): string {
  const id = new RegExp(`<node_state [^>]*uname="${node}"[\\s\\S]*?</node_state>`).exec(cib)?.[0] ?? '';
  const less = id.replace(new RegExp(`<nvpair [^>]*name="master-${RESOURCE}"[^>]*/>`), '');
  expect(less).not.toBe(id);
  return cib.replace(id, less);
}

const failure = () => ['--op-inject', `${RESOURCE}_monitor_5000@${primary}=9`];

test('a protected guest needs no actions', async () => {
  expect(await simulate(cib)).toEqual([]);
});

test('removing the score of the primary promotes the replica without a restart', async () => {
  expect(await simulate(withoutScore(primary))).toEqual([`demote ${primary}`, `promote ${secondary}`]);
});

test('without on-fail, a monitor failure restarts and promotes the failed instance', async () => {
  const actions = await simulate(withoutOnFail(cib), ...failure());
  expect(actions.slice(0, 3)).toEqual([`demote ${primary}`, `stop ${primary}`, `start ${primary}`]);
  expect(actions.at(-1)).toBe(`promote ${primary}`);
});

test('without on-fail or a score, the failed instance restarts before the replica is promoted', async () => {
  const actions = await simulate(withoutOnFail(withoutScore(primary)), ...failure());
  expect(actions[0]).toBe(`demote ${primary}`);
  expect(actions.indexOf(`promote ${secondary}`)).toBeGreaterThan(actions.indexOf(`start ${primary}`));
  expect(actions).not.toContain(`promote ${primary}`);
});

test('on-fail=demote promotes the replica without a restart if demote removes the score', async () => {
  // This transition would promote the hung instance again. Removing the score aborts it.
  expect(await simulate(cib, ...failure())).toEqual([`demote ${primary}`, `promote ${primary}`]);
  expect(await simulate(withoutScore(primary), ...failure())).toEqual([
    `demote ${primary}`,
    `promote ${secondary}`,
  ]);
});

test('a failed promotion destroys the last replica unless on-fail=demote is set', async () => {
  const lost = ['--node-fail', primary, '--op-fail', `${RESOURCE}_promote_0@${secondary}=1`];
  await simulate(withoutOnFail(cib), ...lost);
  expect((await simulate(await afterwards())).slice(0, 3)).toEqual([
    `demote ${secondary}`,
    `stop ${secondary}`,
    `start ${secondary}`,
  ]);
  await simulate(cib, ...lost);
  expect(await simulate(await afterwards())).toEqual([`demote ${secondary}`]);
  // The next transition, triggered for example by a score change, retries the promotion.
  expect(await simulate(await afterwards())).toEqual([`promote ${secondary}`]);
});

test.each([
  ['a failed start of the secondary', 'start_0', () => secondary],
  ['a reload with invalid parameters', 'reload-agent_0', () => primary],
])('%s must not return OCF_ERR_CONFIGURED, which stops the guest', async (_, action, where) => {
  const injected = (code: number) => ['--op-inject', `${RESOURCE}_${action}@${where()}=${code}`];
  const everywhere = [`demote ${primary}`, `stop ${primary}`, `stop ${secondary}`];
  expect((await simulate(cib, ...injected(6))).toSorted()).toEqual(everywhere.toSorted());
  // Any reload failure stops the guest, so reload-agent always reports success.
  expect(await simulate(cib, ...injected(5))).toEqual(
    where() === secondary ? [`stop ${secondary}`] : expect.arrayContaining([`stop ${primary}`]),
  );
});

/** Injects the operation that crm_resource --fail records. */
const reported = (node: string) => ['--op-inject', `${RESOURCE}_asyncmon_0@${node}=1`];

test('crm_resource --fail on the secondary restarts only the secondary', async () => {
  const actions = await simulate(withoutScore(secondary), ...reported(secondary));
  expect(actions).toEqual([`stop ${secondary}`, `start ${secondary}`]);
});

test('crm_resource --fail on the primary would delay the promotion with a restart', async () => {
  const actions = await simulate(withoutScore(primary), ...reported(primary));
  expect(actions).toEqual([
    `demote ${primary}`,
    `stop ${primary}`,
    `start ${primary}`,
    `promote ${secondary}`,
  ]);
});

test('a lost node is fenced before its guest is promoted elsewhere', async () => {
  const actions = await simulate(cib, '--node-fail', primary);
  expect(actions).toContain(`fence ${primary}`);
  expect(actions.indexOf(`promote ${secondary}`)).toBeGreaterThan(actions.indexOf(`fence ${primary}`));
});

test('the fencing constraint blocks promotion only for older generations', async () => {
  const attribute = new RegExp(`name="${attributeName('generation', RESOURCE)}" value="(\\d+)"`);
  const generation = Number(attribute.exec(cib)?.[1]);
  const claimed = (by: number) => {
    const claim = { owner: primary, generation: by, engine_id: '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11' };
    const constraint = formatConstraint(RESOURCE, `${RESOURCE}-clone`, claim);
    return cib.replace(
      /<constraints\/>|<constraints>([\s\S]*?)<\/constraints>/,
      (_, others: string | undefined) => `<constraints>${others ?? ''}${constraint}</constraints>`,
    );
  };
  expect(await simulate(claimed(generation), '--node-fail', primary)).toContain(`promote ${secondary}`);
  expect(await simulate(claimed(generation + 1), '--node-fail', primary)).not.toContain(
    `promote ${secondary}`,
  );
  // The constraint does not affect its owner.
  expect(await simulate(claimed(generation + 1))).toEqual([]);
});

test('a replica without a score is not promoted after a node failure', async () => {
  const actions = await simulate(withoutScore(secondary), '--node-fail', primary);
  expect(actions).toContain(`fence ${primary}`);
  expect(actions).not.toContain(`promote ${secondary}`);
});
