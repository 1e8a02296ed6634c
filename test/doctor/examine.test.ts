// Runs the doctor checks on variations of a CIB from a real cluster.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { readCorosync } from '../../src/doctor/corosync.js';
import { examineThrottle } from '../../src/doctor/examine-throttle.js';
import { examine } from '../../src/doctor/examine.js';
import type { DoctorEvidence } from '../../src/doctor/finding.js';
import { readSettings } from '../../src/doctor/settings.js';
import { readClusterStatus } from '../../src/pacemaker/cluster-status.js';
import { formatConstraint, RESTORE_IN_PROGRESS } from '../../src/pacemaker/fencing-constraint.js';
import { readParameters } from '../../src/pacemaker/parameters.js';
import { readVotes } from '../../src/pacemaker/quorum-votes.js';

const CIB = readFileSync(new URL('../fixtures/cib/protected.xml', import.meta.url), 'utf8').replace(
  '<op name="promote"',
  '<op on-fail="demote" name="promote"',
);
const property = (name: string, value: string) =>
  `<nvpair id="extra-${name}" name="${name}" value="${value}"/>`;

/** The fixture CIB with extra properties and text replacements. */
function cib(properties = '', ...changes: readonly (readonly [from: string, to: string])[]) {
  const set = '<cluster_property_set id="lab-properties">';
  let text = CIB.replace(set, `${set}${properties}`);
  for (const [from, to] of changes) {
    expect(text).toContain(from);
    text = text.replaceAll(from, to);
  }
  return readSettings(parseXml(text));
}

const LINKS = `nodelist.node.0.ring0_addr (str) = 10.77.0.1
nodelist.node.0.ring1_addr (str) = 10.77.1.1
nodelist.node.1.ring0_addr (str) = 10.77.0.2
nodelist.node.1.ring1_addr (str) = 10.77.1.2`;
const TWO_NODE = 'quorum.two_node (u8) = 1';
const DEVICE = 'quorum.device.model (str) = net';
const votes = (total: number, needed: number, ...device: readonly string[]) =>
  readVotes(`Total votes:      ${total}
Quorum:           ${needed}  
Flags:            Quorate Qdevice 

    Nodeid      Votes    Qdevice Name
         1          1 ${(device[0] ?? '').padStart(10)} n1 (local)
         2          1 ${(device[1] ?? '').padStart(10)} n2
         0          1            Qdevice`);
const TIMES = `runtime.config.totem.consensus (u32) = 1200
runtime.config.totem.token (u32) = 1000`;
const corosync = (...lines: readonly string[]) => readCorosync(lines.join('\n'));

const status = (resources: string, rest = '') =>
  readClusterStatus(
    parseXml(`<pacemaker-result><nodes>
      <node name="n1" online="true" standby="false" maintenance="false"/>
      <node name="n2" online="true" standby="false" maintenance="false"/>
    </nodes><resources>${resources}</resources>${rest}</pacemaker-result>`),
  );
const running = (id: string, failed = false) =>
  `<resource id="${id}" role="Started" active="true" failed="${failed}" managed="true"><node name="n1"/></resource>`;

/** vm1 as the documentation creates it. */
const ADVISED = [
  ['role="Promoted" timeout="20s"', 'role="Promoted" timeout="20s" on-fail="demote"'],
  ['<nvpair id="fence-n1-plug"', `${property('pcmk_delay_base', '2s')}<nvpair id="fence-n1-plug"`],
] as const;

const good: DoctorEvidence = {
  settings: cib('', ...ADVISED),
  status: status(running('fence-n1') + running('fence-n2')),
  corosync: corosync(LINKS, TWO_NODE, TIMES),
  // The fencer on n1 omits devices that are banned from n1.
  fencers: new Map([
    ['n1', []],
    ['n2', ['fence-n2']],
  ]),
  records: new Map(),
  sync: new Set(['10.77.2.1', '10.77.2.2']),
  default_links: new Map(),
  protection: new Map(),
};
const found = (change: Partial<DoctorEvidence> = {}) => examine({ ...good, ...change });

test('a correctly configured cluster passes all checks', () => {
  expect(found().map(({ about, verdict, says }) => [about, verdict, says])).toEqual([
    ['fencing of n1', 'good', 'fence-n1 can fence n1'],
    ['fencing of n2', 'good', 'fence-n2 can fence n2'],
    ['quorum', 'good', '2 nodes, two_node, wait_for_all; a node failure is detected after 2.2 s'],
    ['links', 'good', 'Corosync has 2 links, 2 of them without checkpoints'],
    ['fencing race', 'good', 'in a network partition, n1 is fenced last (pcmk_delay_base)'],
    ['resource vm1', 'good', 'the replica is promoted as soon as a failed primary is fenced'],
  ]);
});

const device = (agent: string) =>
  cib('', ...ADVISED, [
    'id="fence-n1" class="stonith" type="fence_lab"',
    `id="fence-n1" class="stonith" type="${agent}"`,
  ]);
const withoutTie = cib('', ADVISED[0]);
const priority = [
  '<meta_attributes id="vm1-clone-meta_attributes">',
  `<meta_attributes id="vm1-clone-meta_attributes">${property('priority', '1')}`,
] as const;
const randomDelay = [
  '<nvpair id="fence-n1-plug"',
  `${property('pcmk_delay_max', '3s')}<nvpair id="fence-n1-plug"`,
] as const;
const failure = (operation: string, code: number) =>
  status(
    running('fence-n1') + running('fence-n2'),
    `<failures><failure op_key="${operation}" node="n2" exitcode="${code}" exitreason="no sync key"/></failures>`,
  );

test.each<[string, Partial<DoctorEvidence>, string, 'weak' | 'bad', RegExp]>([
  [
    'fencing is off',
    {
      settings: cib('', ...ADVISED, [
        'name="stonith-enabled" value="true"',
        'name="stonith-enabled" value="false"',
      ]),
    },
    'fencing',
    'bad',
    /turned off/,
  ],
  [
    'a VM is not protected',
    {
      protection: new Map([
        [
          'vm1',
          { state: 'unprotected', since_ms: null, reason: 'sync keys differ', next_step: 'copy the key' },
        ],
      ]),
    },
    'resource vm1',
    'bad',
    /^the VM is not protected \(unprotected\): sync keys differ/,
  ],
  [
    'fabric-only fencing',
    { settings: device('fence_scsi') },
    'fencing',
    'bad',
    /^fence_scsi may be the only device that fences a node, and it does not power the node off/,
  ],
  [
    'no device for n2',
    {
      settings: cib('', ...ADVISED, ['name="pcmk_host_list" value="n2"', 'name="pcmk_host_list" value="n9"']),
      fencers: new Map(),
    },
    'fencing of n2',
    'bad',
    /no device can fence n2/,
  ],
  [
    'a device has failed',
    { status: status(running('fence-n1', true) + running('fence-n2')) },
    'fencing of n1',
    'bad',
    /has failed or is stopped: fence-n1/,
  ],
  [
    'a device does not run',
    { status: status(running('fence-n2')) },
    'fencing of n1',
    'bad',
    /has failed or is stopped/,
  ],
  [
    'the last fencing failed',
    {
      records: new Map([
        ['n2', { status: 'failed', action: 'reboot', completed: '2026', reason: 'no route' }],
      ]),
    },
    'fencing of n2',
    'bad',
    /failed \(no route\)/,
  ],
  [
    'a failed fencing is being retried',
    {
      records: new Map([
        [
          'n2',
          {
            status: 'pending',
            action: 'reboot',
            completed: undefined,
            reason: undefined,
            before: { status: 'failed', action: 'reboot', completed: '2026', reason: 'no route' },
          },
        ],
      ]),
    },
    'fencing of n2',
    'bad',
    /failed \(no route\)/,
  ],
  [
    'fenced by its own controller only',
    { settings: device('fence_ipmilan') },
    'fencing of n1',
    'weak',
    /If n1 loses power, fencing fails/,
  ],
  ['two nodes without two_node', { corosync: corosync(LINKS) }, 'quorum', 'bad', /two_node is not set/],
  [
    'wait_for_all turned off',
    { corosync: corosync(LINKS, TWO_NODE, 'quorum.wait_for_all (u8) = 0') },
    'quorum',
    'bad',
    /wait_for_all is off/,
  ],
  [
    'SBD without a disk',
    {
      settings: cib(
        property('have-watchdog', 'true') + property('stonith-watchdog-timeout', '10s'),
        ...ADVISED,
        ['name="have-watchdog" value="false"', 'name="x" value=""'],
      ),
    },
    'quorum',
    'bad',
    /SBD has no disk/,
  ],
  [
    'quorum is ignored',
    { settings: cib(property('no-quorum-policy', 'ignore'), ...ADVISED) },
    'quorum',
    'bad',
    /no-quorum-policy is ignore/,
  ],
  ['Corosync does not respond', { corosync: undefined }, 'quorum', 'weak', /failed to read the Corosync/],
  [
    'one link',
    {
      corosync: corosync(
        'nodelist.node.0.ring0_addr (str) = 10.77.0.1',
        'nodelist.node.1.ring0_addr (str) = 10.77.0.2',
        TWO_NODE,
      ),
    },
    'links',
    'weak',
    /one link/,
  ],
  [
    'checkpoints on every link',
    { sync: new Set(['10.77.0.1', '10.77.1.1', '10.77.0.2', '10.77.1.2']) },
    'links',
    'weak',
    /also carry checkpoints/,
  ],
  ['both are fenced at once', { settings: withoutTie }, 'fencing race', 'weak', /both may go down/],
  [
    'a priority delay without priorities',
    { settings: cib(property('priority-fencing-delay', '10s'), ADVISED[0]) },
    'fencing race',
    'weak',
    /no VM has a priority/,
  ],
  [
    'a priority delay below twice the random delay',
    { settings: cib(property('priority-fencing-delay', '5s'), ADVISED[0], priority, randomDelay) },
    'fencing race',
    'weak',
    /less than twice pcmk_delay_max/,
  ],
  [
    'record-pending is disabled',
    {
      settings: cib('', ...ADVISED, [
        '</configuration>',
        `<op_defaults><meta_attributes id="d">${property('record-pending', 'false')}</meta_attributes></op_defaults></configuration>`,
      ]),
    },
    'record-pending',
    'weak',
    /record-pending is false/,
  ],
  [
    'the quorum device is down',
    { corosync: corosync(LINKS, DEVICE), votes: votes(2, 2, 'A,NV,NMW', 'A,NV,NMW') },
    'quorum',
    'bad',
    /^the quorum device does not vote for n1 and n2: if the primary fails/,
  ],
  [
    'one node cannot reach the quorum device',
    { corosync: corosync(LINKS, DEVICE), votes: votes(3, 2, 'A,V,NMW', 'A,NV,NMW') },
    'quorum',
    'bad',
    /^the quorum device does not vote for n2$/,
  ],
  [
    'corosync-qdevice runs nowhere',
    { corosync: corosync(LINKS, DEVICE), votes: votes(2, 2, '', '') },
    'quorum',
    'bad',
    /does not vote for n1 and n2/,
  ],
  ['no vote to spare', { votes: votes(2, 2, '', '') }, 'quorum', 'bad', /has 2 votes and needs 2/],
  [
    'a hazard',
    {
      settings: cib('', ...ADVISED, [
        '<constraints>',
        '<constraints><rsc_order id="o" first="fence-n1" then="vm1-clone"/>',
      ]),
    },
    'resource vm1',
    'bad',
    /order constraint o reboots the guest/,
  ],
  [
    'a clone that is not promotable',
    { settings: cib('', ...ADVISED, ['name="promotable"', 'name="other"']) },
    'resource vm1',
    'bad',
    /not a promotable clone/,
  ],
  ['no on-fail', { settings: cib('', ADVISED[1]) }, 'resource vm1', 'weak', /has no on-fail/],
  [
    'an operation that failed',
    { status: failure('vm1_start_0', 5) },
    'resource vm1',
    'weak',
    /vm1_start_0 failed on n2: no sync key/,
  ],
])('%s', (_, change, about, verdict, says) => {
  const findings = found(change);
  expect(findings.filter((one) => one.verdict !== 'good')).toEqual([
    { about, verdict, says: expect.stringMatching(says) as string, remedy: expect.any(String) as string },
  ]);
});

test.each<[string, Partial<DoctorEvidence>]>([
  [
    'a third vote needs neither two_node nor a delay',
    { settings: withoutTie, corosync: corosync(LINKS, DEVICE), votes: votes(3, 2, 'A,V,NMW', 'A,V,NMW') },
  ],
  ['two_node needs one vote', { votes: votes(2, 1, '', '') }],
  ['checkpoints share one of two links', { default_links: new Map([['vm1', 1]]) }],
  [
    'the host with the guest is fenced last',
    { settings: cib(property('priority-fencing-delay', '10s'), ADVISED[0], priority, randomDelay) },
  ],
  ['a random delay breaks the tie', { settings: cib('', ADVISED[0], randomDelay) }],
  ['a degraded monitor is not a failure', { status: failure('vm1_monitor_5000', 191) }],
  [
    'a device with a dynamic target list may be unknown locally',
    {
      settings: cib('', ...ADVISED, [
        'name="pcmk_host_list" value="n1"',
        'name="pcmk_host_check" value="dynamic-list"',
      ]),
    },
  ],
])('%s', (_, change) => {
  expect(found(change).filter(({ verdict }) => verdict !== 'good')).toEqual([]);
});

test('an unavailable node is reported', () => {
  const nodes = `<nodes><node name="n1" online="true"/><node name="n2" online="true" standby="true"/></nodes>`;
  const away = readClusterStatus(
    parseXml(`<r>${nodes}<resources>${running('fence-n1')}${running('fence-n2')}</resources></r>`),
  );
  expect(found({ status: away })[0]).toEqual({
    about: 'node n2',
    verdict: 'weak',
    says: 'n2 is in standby: guests cannot fail over to it',
    remedy: 'pcs node unstandby n2',
  });
});

test('a missing on-fail for promote is reported only if the monitor lacks it too', () => {
  const warnings = (...edits: (readonly [string, string])[]) =>
    found({ settings: cib('', ...edits, ['<op on-fail="demote"', '<op']) }).filter(
      (one) => one.verdict !== 'good',
    );
  expect(warnings(...ADVISED)).toEqual([]);
  expect(warnings(ADVISED[1]).at(-1)?.says).toContain('promote operation has no on-fail');
});

test('checkpoints on the only Corosync link are a warning', () => {
  const one = corosync(LINKS.replaceAll(/.*ring1.*/g, ''), TWO_NODE);
  expect(found({ corosync: one, default_links: new Map([['vm1', 0]]) }).at(-1)).toMatchObject({
    verdict: 'weak',
    says: expect.stringContaining('share Corosync link 0') as string,
  });
});

test('the default domain XML is named after the resource', () => {
  const [vm] = cib('', ['name="config"', 'name="other"']).vms;
  expect(readParameters(vm?.environment ?? {}).config).toBe('/etc/kemari/vm1.xml');
});

test('a note says what a push of the configuration can cost', () => {
  const notes = (change: Partial<DoctorEvidence>) =>
    found(change)
      .flatMap(({ about, says }) => (about === 'declaration of vm1' ? says : []))
      .join();
  const added = [
    priority[0],
    `${priority[0]}<nvpair id="vm1-clone-kemari-interleave" name="interleave" value="true"/>`,
  ] as const;
  expect(notes({ settings: cib('', added) })).toMatch(/has added interleave: .* promotion$/);
  expect(notes({ settings: cib(property('placement-strategy', 'balanced'), added) })).toContain('overfill');
  const constraint = formatConstraint('vm1', 'vm1-clone', {
    owner: 'n1',
    generation: 2,
    engine_id: RESTORE_IN_PROGRESS,
  });
  const settings = cib('', ['</constraints>', `${constraint}</constraints>`]);
  const protection = new Map([
    ['vm1', { state: 'stopped', since_ms: null, reason: null, next_step: null } as const],
  ]);
  expect(notes({ settings, protection })).toContain('no primary can restore the fencing constraint');
  expect(notes({ protection })).toBe('');
});

const raiseLimit = (limit: number, threshold: string): string =>
  `pcs property set node-action-limit=${limit} load-threshold=1% && sleep 35 && pcs property set load-threshold=${threshold}`;
const UNTHROTTLED = property('load-threshold', '0%') + property('node-action-limit', '32');

test.each([
  ['', 1, false, { verdict: 'good', note: true, remedy: 'pcs property set load-threshold=0%' }],
  ['', 5, false, { verdict: 'weak', remedy: raiseLimit(32, '0%') }],
  [property('load-threshold', '1000%'), 20, false, { verdict: 'weak', remedy: raiseLimit(40, '1000%') }],
  [UNTHROTTLED, 20, false, { verdict: 'good' }],
  [UNTHROTTLED, 4, true, { verdict: 'good' }],
  [
    UNTHROTTLED,
    5,
    true,
    { verdict: 'weak', says: expect.stringContaining('is pending') as string, remedy: raiseLimit(32, '0%') },
  ],
])(
  'the load throttle with %j and %i VMs on two cores, pending: %s',
  (properties, count, isPending, expected) => {
    const settings = cib(properties);
    const vms = Array.from({ length: count }, () => settings.vms).flat();
    expect(examineThrottle({ ...settings, vms }, 2, isPending)).toEqual([
      { about: 'load throttle', says: expect.any(String) as string, ...expected },
    ]);
  },
);

test.each([
  ['two votes', '', [TWO_NODE], undefined],
  ['default timers', '', [DEVICE], { verdict: 'good', note: true }],
  ['a short token', '', [DEVICE, 'totem.token (u32) = 1000'], { verdict: 'bad' }],
  ['a short timeout of the device', '', [DEVICE, 'quorum.device.timeout (str) = 1750'], { verdict: 'bad' }],
  [
    'the policy freeze',
    property('no-quorum-policy', 'freeze'),
    [DEVICE, 'totem.token (u32) = 1000'],
    { verdict: 'good' },
  ],
])('the finding about a loss of quorum with %s', (_, properties, lines, expected) => {
  const evidence = { ...good, settings: cib(properties, ...ADVISED), corosync: corosync(LINKS, ...lines) };
  const found = examine(evidence).find(({ about }) => about === 'quorum loss');
  expect(found && { verdict: found.verdict, note: found.note }).toEqual(expected);
});
