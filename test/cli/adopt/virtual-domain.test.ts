import { expect, test } from 'vitest';
import { formatSaved, parseSaved } from '../../../src/cli/adopt/saved-definition.js';
import {
  describeVirtualDomain,
  exclusiveMounts,
  virtualDomains,
} from '../../../src/cli/adopt/virtual-domain.js';
import { parseXml } from '../../../src/common/xml.js';
import { XML } from './reports.js';

const primitive = (id: string, type: string, name: string, value: string) =>
  `<primitive id="${id}" type="${type}"><instance_attributes><nvpair name="${name}" value="${value}"/></instance_attributes></primitive>`;

function cibOf(constraint: string) {
  return parseXml(`<configuration><resources>
    ${primitive('vm1', 'VirtualDomain', 'config', '/srv/a--b c.xml')}
    ${primitive('data', 'Filesystem', 'directory', '/data/')}
    <clone id="fs-clone">${primitive('fs', 'Filesystem', 'directory', '/srv')}</clone>
    <clone id="db-clone"><primitive id="db" provider="kemari" type="vm"/></clone>
  </resources><constraints>${constraint}<rsc_order first="data" then="fs-clone"/></constraints></configuration>`);
}

function describe(constraint: string) {
  const cib = cibOf(constraint);
  return virtualDomains(cib).map((vm) => describeVirtualDomain(cib, vm))[0] ?? null;
}

test.each([
  [
    '<rsc_location rsc="vm1" node="n2" score="INFINITY"/>',
    'pcs constraint location vm1-clone prefers n2=50000',
  ],
  ['<rsc_location rsc="vm1" node="n2" score="-INFINITY"/>', null],
  ['<rsc_location rsc="vm1"><rule score="5"/></rsc_location>', null],
  ['<rsc_order first="fs-clone" then="vm1"/>', 'pcs constraint order fs-clone then vm1-clone'],
  ['<rsc_order first="data" then="vm1"/>', 'pcs constraint order data then vm1-clone kind=Optional'],
  ['<rsc_order first="db-clone" then="vm1"/>', 'pcs resource update vm1 boot_after=db'],
  [
    '<rsc_order first="vm1" then="data"/>',
    'pcs constraint order promote vm1-clone then start data kind=Optional',
  ],
  ['<rsc_order><resource_set><resource_ref id="vm1"/></resource_set></rsc_order>', null],
  [
    '<rsc_colocation rsc="vm1" with-rsc="fs-clone" score="INFINITY"/>',
    'pcs constraint colocation add vm1-clone with fs-clone',
  ],
  ['<rsc_colocation rsc="vm1" with-rsc="data" score="INFINITY"/>', null],
  [
    '<rsc_colocation rsc="data" with-rsc="vm1" score="INFINITY"/>',
    'pcs constraint colocation add data with Promoted vm1-clone',
  ],
])('%s becomes %s', (constraint, replacement) => {
  expect(describe(constraint)?.constraints).toMatchObject([{ replacement }]);
});

test('node preferences keep their order', () => {
  const scores = ['INFINITY', '20', '100', '20', '-5'];
  const constraints = scores.map(
    (score, index) => `<rsc_location rsc="vm1" node="n${index}" score="${score}"/>`,
  );
  const found = describe(
    `${constraints.join('')}<rsc_location rsc="data" node="n1" score="1"/>`,
  )?.constraints;
  expect(found?.map(({ replacement }) => replacement?.split(' ').at(-1))).toEqual([
    ...['n0=150000', 'n1=50000', 'n2=100000', 'n3=50000'],
    undefined,
  ]);
});

test('only a file system that is not cloned is exclusive', () => {
  expect(exclusiveMounts(cibOf(''))).toEqual(['/data']);
});

test('the saved definition is valid XML, and keeps the resource', () => {
  const saved = {
    xml: XML,
    origin: { node: 'n---1', autostarts: true, virtual_domain: describe(''), imports: ['a'] },
  };
  expect(saved.origin.virtual_domain?.command).toContain("VirtualDomain 'config=/srv/a--b c.xml'");
  expect(parseXml(formatSaved(saved)).name).toBe('domain');
  expect(formatSaved(saved).split('--')).toHaveLength(3);
  expect(parseSaved(formatSaved(saved))).toEqual(saved);
  expect(parseSaved(XML)).toBeUndefined();
});

test("the command keeps the operations and meta attributes, but not adopt's own changes", () => {
  const cib = parseXml(`<cib><primitive id="vm1" type="VirtualDomain">
    <meta_attributes><nvpair name="is-managed" value="false"/><nvpair name="allow-migrate" value="true"/></meta_attributes>
    <operations><op id="a" name="stop" timeout="600s"/><op id="b" name="monitor" interval="10s" enabled="false"/></operations>
  </primitive></cib>`);
  expect(virtualDomains(cib).map((vm) => describeVirtualDomain(cib, vm).command)).toEqual([
    'pcs resource create vm1 ocf:heartbeat:VirtualDomain op stop timeout=600s op monitor interval=10s meta allow-migrate=true',
  ]);
});
