// The excerpt that the real cibadmin selects must give the same view as the whole CIB.
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { excerptOptions, nestExcerpt } from '../../src/pacemaker/cib-excerpt.js';
import { parseCib } from '../../src/pacemaker/cib.js';
import { viewCluster } from '../../src/pacemaker/cluster-view.js';
import { formatConstraint } from '../../src/pacemaker/fencing-constraint.js';
import { testWith } from '../fixtures/prerequisites.js';
import { withDummyClones } from '../fixtures/unrelated-resources.js';

const CIBADMIN = '/usr/sbin/cibadmin';
const withCibadmin = testWith(CIBADMIN);
const fixture = (name: string) => readFileSync(new URL(`../fixtures/${name}.xml`, import.meta.url), 'utf8');
const PROTECTED = fixture('cib/protected');
const viewOf = (cib: string) => viewCluster(parseCib(cib), 'vm1');

async function excerptOf(cib: string): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-cib-');
  onTestFinished(() => rm(folder, { recursive: true }));
  // The installed Pacemaker may not know the fixture's schema.
  await writeFile(`${folder}/cib.xml`, cib.replace(/validate-with="[^"]*"/, 'validate-with="none"'));
  const env = { CIB_file: `${folder}/cib.xml` };
  return (await execa(CIBADMIN, ['--query', ...excerptOptions('vm1')], { env })).stdout;
}

const set = (kind: string, name: string, value: string) =>
  `<${kind} id="set"><nvpair id="pair" name="${name}" value="${value}"/></${kind}>`;
const unmanaged = set('meta_attributes', 'is-managed', 'false');
const maintenance = set('instance_attributes', 'maintenance', 'true');
const constraint = { owner: 'n1', generation: 8, engine_id: '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11' };
const SCSI = '<primitive id="scsi" class="stonith" type="fence_scsi"/>';
const level = (node: string) =>
  `<fencing-level id="${node}" index="1" target="${node}" devices="fence-n1,scsi"/>`;
const VM = /<clone id="vm1-clone">\s*(<primitive.*?<\/primitive>)(.*?)<\/clone>/s;

withCibadmin.for(['cib/protected', 'cib/fenced', 'pacemaker-3/cib-protected', 'pacemaker-3/cib-fenced'])(
  'the excerpt of %s',
  async (name) => {
    const cib = fixture(name);
    expect(viewCluster(nestExcerpt(parseCib(await excerptOf(cib))), 'vm1')).toEqual(viewOf(cib));
  },
);

withCibadmin.for<[string, string | RegExp, string]>([
  ['no quorum', 'have-quorum="1"', 'have-quorum="0"'],
  ['fencing disabled', 'name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"'],
  ['maintenance mode', '</crm_config>', `${set('cluster_property_set', 'maintenance-mode', 'true')}$&`],
  ['unmanaged defaults', '</configuration>', `<rsc_defaults>${unmanaged}</rsc_defaults>$&`],
  ['an unmanaged clone', '</clone>', `${unmanaged}$&`],
  ['an unmanaged primitive', /<primitive id="vm1"[^>]*>/, `$&${unmanaged}`],
  ['an unmanaged primitive without a clone', VM, `<primitive id="vm1">${unmanaged}</primitive>`],
  ['a group in a master', VM, `<master id="m">${unmanaged}<group id="g">$1</group></master>`],
  ['no such resource', VM, ''],
  [
    'record-pending off by default',
    '</configuration>',
    `<op_defaults>${set('meta_attributes', 'record-pending', 'no')}</op_defaults>$&`,
  ],
  ['record-pending off for one operation', '<op name="demote"', '$& record-pending="false"'],
  ['a node in maintenance', '<node id="1" uname="n1"/>', `<node id="1" uname="n1">${maintenance}</node>`],
  ['transient maintenance', '<transient_attributes id="2">', `$&${maintenance}`],
  [
    'a node that has left',
    /in_ccm="true" crmd="online"[^>]*/,
    'in_ccm="false" crmd="offline" join="down" expected="down"',
  ],
  [
    'a numbered instance',
    '</lrm_resources>',
    '<lrm_resource id="vm1:1"><lrm_rsc_op operation="stop" op-status="-1"/></lrm_resource>$&',
  ],
  [
    'a fabric fencing device in a clone',
    '</resources>',
    `<clone id="c"><group id="g">${SCSI}</group></clone>$&`,
  ],
  [
    'a fencing level for one node',
    '</resources>',
    `${SCSI}$&<fencing-topology>${level('n1')}</fencing-topology>`,
  ],
  ['a fencing constraint', '</constraints>', `${formatConstraint('vm1', 'vm1-clone', constraint)}$&`],
  ['a malformed fencing constraint', '</constraints>', '<rsc_location id="kemari-claim-vm1"/>$&'],
])('the excerpt shows %s', async ([, pattern, replacement]) => {
  const cib = PROTECTED.replace(pattern, replacement);
  expect(viewOf(cib)).not.toEqual(viewOf(PROTECTED));
  expect(viewCluster(nestExcerpt(parseCib(await excerptOf(cib))), 'vm1')).toEqual(viewOf(cib));
});

withCibadmin('the excerpt shows the fencing levels', async () => {
  const levels = `<fencing-topology>${level('n1')}${level('n2')}</fencing-topology>`;
  const cib = PROTECTED.replace('</resources>', `${SCSI}$&${levels}`);
  expect(viewCluster(nestExcerpt(parseCib(await excerptOf(cib))), 'vm1').non_power_agent).toBeUndefined();
});

withCibadmin('other resources do not change the excerpt', async () => {
  const large = withDummyClones(PROTECTED, 300);
  expect(large.length).toBeGreaterThan(1_000_000);
  expect(await excerptOf(large)).toBe(await excerptOf(PROTECTED));
});

test.each(['<cib/>', '<a><node_state/><cib/></a>', '<a><cib/><cib/></a>', '<a><cib/><b/></a>'])(
  'the answer %s is no evidence',
  (answer) => {
    expect(() => nestExcerpt(parseCib(answer))).toThrow('unknown format');
  },
);
