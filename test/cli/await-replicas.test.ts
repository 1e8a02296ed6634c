import { expect } from 'vitest';
import { decideWait } from '../../src/cli/await-replicas.js';
import { simulate } from '../../src/pacemaker/simulate.js';
import { CibFile, metaXml, preferenceXml, testWithPacemaker as test } from '../fixtures/cib-file.js';
import { withStandby } from '../fixtures/timed-out.js';

const peerIs = (state: string) => (cib: CibFile) =>
  cib.edit((xml) =>
    xml.replace(/<node_state id="2"[\s\S]*?<\/node_state>/, `<node_state id="2" uname="n2" ${state}/>`),
  );
const peerHas = (name: string, value: string) => (cib: CibFile) =>
  cib.edit((xml) =>
    xml.replace('<nvpair id="status-2-master', `<nvpair id="added" name="${name}" value="${value}"/>$&`),
  );
const meta = (name: string, value: string) => (cib: CibFile) =>
  cib.add('clone', metaXml('more', { [name]: value }));
const unchanged = () => Promise.resolve();

test.for([
  ['a protected guest', 'protected', unchanged, undefined],
  ['an initial sync', 'syncing', unchanged, 'peer'],
  ['a peer that has just joined', 'solo', (cib: CibFile) => cib.join(2), 'peer'],
  [
    'a peer that runs only Corosync',
    'solo',
    peerIs('in_ccm="true" crmd="offline" join="down" expected="down"'),
    'rejoin',
  ],
  [
    'a replica on a peer that is stopping Pacemaker',
    'protected',
    peerHas('shutdown', '1700000000'),
    'rejoin',
  ],
  ['an offline peer', 'solo', peerIs('in_ccm="false" crmd="offline" join="down" expected="down"'), undefined],
  ['a peer in standby', 'solo', (cib: CibFile) => cib.edit((xml) => withStandby(xml, 'n2')), undefined],
  [
    'a banned peer',
    'solo',
    (cib: CibFile) => cib.add('constraints', preferenceXml('n2', '-INFINITY')),
    undefined,
  ],
  ['a peer in maintenance', 'solo', peerHas('maintenance', 'true'), undefined],
  ['an unmanaged VM', 'solo', meta('is-managed', 'false'), undefined],
  ['a disabled VM', 'solo', meta('target-role', 'Stopped'), undefined],
] as const)('the wait with %s', async ([, state, change, expected]) => {
  await change(await CibFile.protected());
  expect(decideWait({ resource: 'vm1', node: 'n1', peer: 'n2', state }, await simulate(60_000))).toBe(
    expected,
  );
});
