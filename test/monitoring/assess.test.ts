// Runs the assessment on variations of crm_mon's output.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { obstacles } from '../../src/cli/check-protection.js';
import { parseCause, type ReasonCode } from '../../src/common/reason-code.js';
import { parseXml } from '../../src/common/xml.js';
import type { ReportedEngineStatus } from '../../src/engine/messages.js';
import type { VmState } from '../../src/monitoring/assess.js';
import { describeInstance } from '../../src/monitoring/describe-instance.js';
import { withFailedFencing } from '../../src/monitoring/failed-fencing.js';
import { localInstanceOf, type InstanceStatus } from '../../src/monitoring/local-instance.js';
import { evidenceOf, protectionOf } from '../../src/monitoring/overview.js';
import { unsupportedRelease } from '../../src/monitoring/read-hazards.js';
import { summarize } from '../../src/monitoring/summary.js';
import { readClusterStatus, type ClusterStatus } from '../../src/pacemaker/cluster-status.js';
import type { FencingRecord } from '../../src/pacemaker/fencing-history.js';
import { parseCondition } from '../../src/supervisor/model/condition.js';
import { released } from '../fixtures/released.js';

interface Variation {
  readonly quorum?: boolean;
  readonly n2?: string;
  readonly instances?: readonly string[];
  readonly resource?: string;
  readonly rest?: string;
}

function cluster(change: Variation = {}): ClusterStatus {
  const { quorum = true, n2 = 'online="true"', instances = ['n1', 'n2'], rest = '' } = change;
  const start = `<resource id="vm1" resource_agent="ocf:kemari:vm" ${change.resource ?? 'managed="true"'}`;
  const running = instances.map((node) => `${start} role="Unpromoted"><node name="${node}"/></resource>`);
  return readClusterStatus(
    parseXml(`<r><current_dc name="n1" with_quorum="${quorum}"/>
      <nodes><node name="n1" online="true"/><node name="n2" ${n2}/></nodes>
      <clone id="vm1-clone">${running.join('')}${start} role="Stopped"/></clone>${rest}</r>`),
  );
}

/** The status, protection and cause attributes of n1, then those of n2. */
type Attributes = readonly (readonly [status: string, protection?: string, cause?: string])[];

function protection(status: ClusterStatus | string, attributes: Attributes) {
  const published = attributes.map(([value, text, cause], at) => {
    const condition = parseCondition(text);
    return {
      node: `n${at + 1}`,
      status: value,
      condition: condition && { ...condition, cause: parseCause(cause) },
    };
  });
  return protectionOf(evidenceOf('vm1', status, undefined, published));
}

const SINCE = 'since 2026-01-02 03:04:05Z';
const PROTECTED: Attributes = [['protected', `protected ${SINCE}`], ['in sync']];
const failed = (operation: string, code: number, reason: string) =>
  `<failures><failure op_key="${operation}" node="n2" exitcode="${code}" exitreason="${reason}"/></failures>`;
const ban = (id: string, node: string, weight = -1_000_000) =>
  `<bans><ban id="${id}" resource="vm1-clone" node="${node}" weight="${weight}"/></bans>`;

test.each([ban('kemari-claim-vm1', 'n2'), ban('avoid-n2', 'n2', -50), ban('spare', 'n3')])(
  '%s does not prevent a failover',
  (rest) => {
    expect(protection(cluster({ rest }), PROTECTED).state).toBe('protected');
  },
);

test('status does not advise lifting the ban of a voting-only node while the secondary is offline', () => {
  const status = cluster({
    n2: 'online="false"/><node name="n3" online="true"',
    instances: ['n1'],
    rest: ban('voter', 'n3'),
  });
  expect(protection(status, [['solo']]).reason).toBe('n2 is offline');
});

test('status never advises removing the fencing constraint, which crm_mon lists by the id of its rule', () => {
  const rest = ban('kemari-claim-vm1-2-0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11', 'n2');
  expect(protection(cluster({ rest }), PROTECTED).state).toBe('protected');
  expect(protection(cluster({ rest, instances: ['n1'] }), [['solo']]).next_step).not.toContain(
    'kemari-claim',
  );
});

test('a ban of the Promoted role does not explain a missing secondary', () => {
  const rest = ban('moved', 'n2').replace('<ban ', '<ban promoted-only="true" ');
  expect(protection(cluster({ rest }), PROTECTED).reason).toContain('moved');
  expect(protection(cluster({ rest, instances: ['n1'] }), [['solo']]).reason).not.toContain('moved');
});

test('a protected VM is shown with both nodes', () => {
  expect(summarize({ resource: 'vm1', protection: protection(cluster(), PROTECTED) }).split('\n')).toEqual([
    `vm1: protected ${SINCE}`,
    '  n1           primary, protected',
    '  n2           secondary, in sync',
  ]);
});

test.each<[string, ClusterStatus | string, Attributes, VmState, RegExp]>([
  [
    'a refused replica',
    cluster(),
    [['solo', 'unprotected: sync keys differ'], ['empty']],
    'unprotected',
    /keys differ/,
  ],
  [
    'a node that runs only Corosync',
    cluster({ n2: 'online="true" standby="true" pending="true"', instances: ['n1'] }),
    [['solo']],
    'unprotected',
    /Pacemaker is not ready on n2.*pcs cluster start n2/,
  ],
  [
    'an exit reason that crm_mon has escaped twice',
    cluster({
      instances: ['n1'],
      rest: failed('vm1_start_0', 2, 'the VM&amp;apos;s &amp;quot;XML&amp;quot;'),
    }),
    [['solo']],
    'unprotected',
    /the VM's "XML"/,
  ],
  [
    'a primary without a condition',
    cluster(),
    [['solo'], ['empty']],
    'unprotected',
    /no secondary is connected/,
  ],
  [
    'a lagging attribute',
    cluster(),
    [['solo', `protected ${SINCE}`], ['outdated']],
    'unprotected',
    /no secondary/,
  ],
  ['a sync', cluster(), [['syncing 40%, clocks 2 s behind'], ['receiving 40%']], 'syncing', /at 40%.*--wait/],
  [
    'a sync that cannot keep up',
    cluster(),
    [['syncing 40%', 'syncing: writes exceed the limit', 'resync-limited:n2'], ['receiving 40%']],
    'syncing',
    /at 40%; writes exceed.*resync_rate=0/,
  ],
  [
    'a freeze',
    cluster(),
    [[`frozen ${SINCE}`, 'frozen: link lost'], ['in sync']],
    'frozen',
    /link lost.*n1: kemari fence-peer/,
  ],
  [
    'a panic',
    cluster(),
    [['protected', 'crashed: the guest panicked'], ['in sync']],
    'crashed',
    /panicked.*kemari reset vm1/,
  ],
  ['a silent agent', cluster(), [['protected', 'unhealthy: no agent'], ['in sync']], 'unhealthy', /no agent/],
  [
    'standby',
    cluster({ n2: 'online="true" standby="true"', instances: ['n1'] }),
    [['solo']],
    'unprotected',
    /unstandby n2/,
  ],
  [
    'an offline node',
    cluster({ n2: 'online="false"', instances: ['n1'] }),
    [['solo']],
    'unprotected',
    /n2 is offline/,
  ],
  [
    'a failed start',
    cluster({ instances: ['n1'], rest: failed('vm1_start_0', 5, 'no key') }),
    [['solo']],
    'unprotected',
    /n2: no key.*cleanup/,
  ],
  [
    'attributes of a killed instance',
    cluster({ instances: ['n1'] }),
    PROTECTED,
    'unprotected',
    /complete replica/,
  ],
  [
    'attributes of a lost node',
    cluster({ n2: 'online="false" unclean="true"' }),
    PROTECTED,
    'unprotected',
    /complete replica/,
  ],
  [
    'unreachable disks',
    cluster(),
    [['protected'], ['in sync, disks out of reach']],
    'unprotected',
    /n2 cannot take over/,
  ],
  [
    'an unchecked replica',
    cluster(),
    [['protected'], ['in sync, checking']],
    'unprotected',
    /still checking/,
  ],
  [
    'a full state disk',
    cluster(),
    [['protected'], ['in sync', 'unready: ENOSPC']],
    'unprotected',
    /take over: ENOSPC/,
  ],
  [
    'a promotion ban',
    cluster({ rest: ban('cli-ban', 'n2') }),
    PROTECTED,
    'unprotected',
    /from n2.*remove cli-ban/,
  ],
  [
    'a banned node',
    cluster({ instances: ['n1'], rest: ban('cli-ban', 'n2') }),
    [['solo']],
    'unprotected',
    /remove cli-ban/,
  ],
  ['no quorum', cluster({ quorum: false }), PROTECTED, 'unprotected', /no quorum/],
  [
    'maintenance mode',
    cluster({ resource: 'managed="false"' }),
    PROTECTED,
    'unprotected',
    /would not fail over/,
  ],
  [
    'a pending fencing',
    cluster({ n2: 'online="false" unclean="true"' }),
    [['in sync']],
    'unknown',
    /not fenced yet/,
  ],
  [
    'a lone node after a restart',
    cluster({ quorum: false, instances: [] }),
    [],
    'unknown',
    /no quorum.*"Nothing starts after a node is lost"/,
  ],
  [
    'a secondary whose report lags',
    cluster(),
    [['protected'], ['receiving 90%']],
    'syncing',
    /sync is complete/,
  ],
  ['a report that lags a short sync', cluster(), [['protected'], ['empty']], 'syncing', /sync is complete/],
  ['an outdated replica', cluster(), [['protected'], ['outdated']], 'unprotected', /no other node reports/],
  ['no instance', cluster({ instances: [] }), [], 'down', /does not start, read \S+pacemaker.log/],
  ['no guest', cluster(), [['empty'], ['empty']], 'down', /no node runs the guest/],
  [
    'a disabled resource',
    cluster({ instances: [], resource: 'target_role="Stopped"' }),
    [],
    'stopped',
    /enable vm1-clone/,
  ],
  ['no cluster', 'not connected', PROTECTED, 'unknown', /Pacemaker: not connected/],
])('%s is not reported as protected', (_, status, attributes, state, text) => {
  const found = protection(status, attributes);
  expect(found).toMatchObject({ protected: false, state });
  expect(`${found.reason} ${found.next_step}`).toMatch(text);
});

/** The attributes with which a node reports a problem in each condition. */
const REPORTS = {
  unprotected: (reason: string, cause?: string): Attributes => [
    ['solo', `unprotected: ${reason}`, cause ?? ''],
    ['empty'],
  ],
  unhealthy: (reason: string, cause?: string): Attributes => [
    ['protected', `unhealthy: ${reason}`, cause ?? ''],
    ['in sync'],
  ],
  unready: (reason: string, cause?: string): Attributes => [
    ['protected'],
    ['in sync', `unready: ${reason}`, cause ?? ''],
  ],
};

const REMEDIES: Record<ReasonCode, readonly [condition: keyof typeof REPORTS, node: string, remedy: RegExp]> =
  {
    'no-space': ['unprotected', ':n2', /^free space on n2;/],
    'foreign-disk': [
      'unprotected',
      ':n2',
      /^check the disk paths on both nodes; if they are right, run on n2: kemari invalidate vm1$/,
    ],
    'newer-disk': [
      'unprotected',
      ':n2',
      /^to return to the copy on n2, .* run on n2: kemari invalidate vm1$/,
    ],
    'storage-differs': ['unprotected', ':n2', /Local disks without disk_mode/],
    'ceph-blocklist': ['unready', '', /^run ceph auth caps .* mon 'profile rbd'/],
    'peer-unreachable': ['unprotected', ':n2', /TCP port in the firewall of n2;/],
    'no-route': ['unprotected', ':n2', /^bring up the sync interface .* route to n2;/],
    'link-lost': ['unprotected', ':n2', /^check that both nodes and the sync link are up/],
    'primary-silent': ['unready', ':n1', /run on n1: kemari status vm1$/],
    'wrong-peer': ['unprotected', ':n2', /^correct the sync address or the sync port of n2/],
    'sync-key': ['unprotected', ':n2', /^give the primary and n2 the same sync key/],
    'transport-differs': ['unprotected', ':n2', /on n2, and correct the parameter/],
    'release-differs': ['unprotected', ':n2', /release of Kemari on n2/],
    'cpu-differs': ['unprotected', ':n2', /kernel on n2; or name a CPU model .* pcs resource enable vm1$/],
    'medium-differs': ['unprotected', ':n2', /kemari media vm1 DRIVE --eject/],
    'machine-differs': ['unprotected', ':n2', /^make that item on n2 .* pcs resource clear vm1-clone n2$/],
    'peer-keeps-state': ['unprotected', ':n2', /run on n2: kemari status vm1$/],
    'peer-memory': ['unprotected', ':n2', /^free memory on n2/],
    'restore-failed': [
      'unprotected',
      ':n2',
      /vm1\.engine\.log on n2.*version of QEMU on n2; if they are equal/,
    ],
    'sync-too-slow': ['unprotected', ':n2', /faster sync link/],
    'resync-limited': ['unprotected', ':n2', /pcs resource update vm1 resync_rate=0$/],
    'disk-failing': ['unhealthy', '', /kernel log on n1/],
    'health-check': ['unhealthy', '', /run on n1: kemari console vm1$/],
    'agent-silent': ['unhealthy', '', /^start qemu-guest-agent .* run on n1: kemari reset vm1$/],
    'file-systems-frozen': ['unhealthy', '', /run the command from the reason on n1$/],
    'device-ejected': ['unhealthy', '', /pcs resource move vm1-clone --promoted; .*rescan/],
    'slow-link': ['unhealthy', '', /packet loss of the sync link/],
    'guest-unreachable': ['unhealthy', '', /^repair this on n1; the guest moves by itself/],
    'network-missing': ['unready', '', /^repair this on n2$/],
    'network-recovering': ['unready', '', /^kemari status vm1 --wait$/],
    'peer-avoided': ['unprotected', ':n2', /^repair n2 .*pcs resource update vm1 max_delay=0$/],
    'protection-off': ['unprotected', '', /pcs resource update vm1 protect=true$/],
    'move-waits': ['unprotected', '', /to take the move back, run pcs node unstandby n1/],
    'failover-journal': ['unprotected', '', /^keep n1 running; if the fencing has failed/],
    'link-loss': ['unhealthy', ':n2', /cables.*sync link to n2$/],
    'link-bandwidth': ['unhealthy', ':n2', /speed.*sync link to n2$/],
    'secondary-cpu': ['unhealthy', ':n2', /CPU limits on n2$/],
    'secondary-disk': ['unhealthy', ':n2', /disks on n2$/],
    'directory-unwritable': ['unhealthy', '', /^free space on n1/],
    'image-lost': ['unhealthy', '', /^do not stop the guest;.*run on n1: kemari backup vm1/],
    'ram-mismatch': ['unhealthy', '', /run on n1: kemari verify vm1 --clear$/],
    'replica-unreadable': ['unhealthy', '', /^check the disks.*run on n1: kemari verify vm1 --clear$/],
    'hyperv-clock': ['unhealthy', ':n2', /upgrade Kemari on n2; then run: pcs resource enable vm1$/],
    'bitmap-lost': ['unhealthy', '', /run on n1: pcs resource ban vm1-clone n1 .* kemari invalidate vm1/],
    'peer-unreported': ['unhealthy', ':n3', /^start n3/],
    'need-missing': ['unhealthy', '', /^repair this on n1$/],
  };

test.each(Object.entries(REMEDIES))('%s has its remedy with any wording', (code, [name, node, remedy]) => {
  for (const reason of ['reworded', 'n3 cannot host a replica: No space left on device'])
    expect(protection(cluster(), REPORTS[name](reason, code + node)).next_step).toMatch(remedy);
});

test.each(['machine-differs', 'device-ejected', 'move-waits', 'bitmap-lost'] as const)(
  'the remedy of %s names a clone with any ID',
  (code) => {
    const usual = cluster();
    const renamed = { ...usual, vms: usual.vms.map((vm) => ({ ...vm, clone: 'ms-vm1' })) };
    const { next_step } = protection(renamed, REPORTS[REMEDIES[code][0]]('reworded', code));
    expect(next_step).toContain('ms-vm1');
    expect(next_step).not.toContain('vm1-clone');
  },
);

test.each([
  ['unprotected', /^read the logs on n1: \/var\/log\/kemari\/vm1.log and \S+vm1.engine.log$/],
  ['unhealthy', /^read the logs on n1: /],
  ['unready', /^read the logs on n2: /],
] as const)('%s names the logs if the code is missing or unknown', (name, remedy) => {
  for (const cause of [undefined, 'moon-phase:n2'])
    expect(protection(cluster(), REPORTS[name]('No space left on device', cause)).next_step).toMatch(remedy);
});

test('every reason code of the engine has a remedy', () => {
  const source = readFileSync(new URL('../../native/src/support/report.rs', import.meta.url), 'utf8');
  const variants = /pub enum ReasonCode \{.*?\}/s.exec(source)?.[0].match(/(?<=^ +)\w+(?=,$)/gm) ?? [];
  const codes = variants.map((name) => name.replaceAll(/\B[A-Z]/g, '-$&').toLowerCase());
  expect(codes.filter((code) => !(code in REMEDIES))).toEqual(['other']);
});

const UNREACHABLE = ['solo', 'unprotected: Connection refused', 'peer-unreachable:n2'] as const;

test.each<[string, ClusterStatus, Attributes, RegExp]>([
  ['has not reported yet', cluster(), [UNREACHABLE], /n2 is still starting.*--wait.*logs on n2/],
  ['reports its start', cluster(), [UNREACHABLE, ['starting']], /n2 is still starting/],
  [
    'has not been dialed yet',
    cluster(),
    [['solo'], ['empty']],
    /connected kemari status vm1 --wait; .*logs on n1/,
  ],
  [
    'is not scheduled',
    cluster({ instances: ['n1'] }),
    [UNREACHABLE],
    /has not started.*pacemaker.log on n1$/,
  ],
  [
    'was removed with its node',
    { ...cluster({ instances: ['n1'] }), nodes: cluster().nodes.slice(0, 1) },
    [UNREACHABLE],
    /no node besides n1.*boot again.*"Add a node"/,
  ],
])('a secondary that %s gets its own next step', (_, status, attributes, text) => {
  const { reason, next_step } = protection(status, attributes);
  expect(`${reason} ${next_step}`).toMatch(text);
});

test.for<Attributes>([[['frozen']], [['in sync']]])(
  'after a failed fencing, %j advises a new fencing before the confirmation',
  async (attributes) => {
    const status = cluster({ n2: 'online="false" unclean="true"' });
    const found = protection(status, attributes);
    const after = (result: FencingRecord['status']) => {
      const record = { status: result, action: 'reboot', completed: undefined, reason: undefined };
      const evidence = evidenceOf('vm1', status, undefined, []);
      return withFailedFencing(evidence, found, () => Promise.resolve(new Map([['n2', record]])));
    };
    expect((await after('failed')).next_step).toMatch(/pcs stonith fence n2, .*stonith_admin --confirm n2$/);
    expect(await after('pending')).toBe(found);
  },
);

test.for([
  ['has its replica on n2', ['n1', 'n2'], '', false],
  ['may not run on n3', ['n1'], ban('voter', 'n3'), false],
  ['had its replica on n3', ['n1', 'n3'], '', true],
  ['needs n3 for a replica', ['n1'], '', true],
] as const)('a failed fencing of n3 and a VM that %s', async ([, instances, rest, isReplaced]) => {
  const n2 = 'online="true"/><node name="n3" online="false" unclean="true"';
  const published = ['solo', 'waiting'].map((status, at) => ({
    node: `n${at + 1}`,
    status,
    condition: undefined,
  }));
  const evidence = evidenceOf('vm1', cluster({ n2, instances, rest }), undefined, published);
  const found = protectionOf(evidence);
  const record = { status: 'failed', action: 'reboot', completed: undefined, reason: undefined } as const;
  const { state, next_step } = await withFailedFencing(evidence, found, () =>
    Promise.resolve(new Map([['n3', record]])),
  );
  expect([state, next_step !== found.next_step]).toEqual(['unprotected', isReplaced]);
});

test('a failed query of Pacemaker does not tell root to run as root', () => {
  expect(protection('not connected', []).next_step).toMatch(/^if the cluster is stopped.*pcs cluster start$/);
});

test("another node's pending changes are shown with its name", () => {
  const published = [
    { node: 'n1', status: 'protected', condition: undefined, pending_changes: [] },
    { node: 'n2', status: 'in sync', condition: undefined, pending_changes: ['memory'] },
  ];
  const found = protectionOf(evidenceOf('vm1', cluster(), undefined, published));
  expect(summarize({ resource: 'vm1', protection: found }).match(/pending.*/g)).toEqual([
    'pending      memory (applied at the next cold boot on n2)',
  ]);
});

test('only a guest that runs without a replica because of protect=false counts as turned off', () => {
  const of = (name: keyof typeof REPORTS, code: string) => protection(cluster(), REPORTS[name]('why', code));
  expect(of('unprotected', 'protection-off')).toMatchObject({ protected: false, turned_off: true });
  expect(of('unprotected', 'peer-unreachable:n2').turned_off).toBeUndefined();
  expect(of('unhealthy', 'guest-unreachable').turned_off).toBeUndefined();
});

test('the cause replaces "Simulated failure"', () => {
  const cause = `<node_attributes><node name="n2"><attribute name="kemari-failure-vm1" value="QEMU was killed"/></node></node_attributes>`;
  const rest = failed('vm1_asyncmon_0', 1, 'Simulated failure') + cause;
  const { reason, nodes } = protection(cluster({ instances: ['n1'], rest }), [['solo']]);
  expect(reason).toBe('vm1_asyncmon_0 failed on n2: QEMU was killed');
  expect(nodes[1]?.last_failure).toBe('QEMU was killed');
});

test('the VMs in the output of Pacemaker 3 are found', () => {
  const xml = readFileSync(new URL('../fixtures/pacemaker-3/crm_mon.xml', import.meta.url), 'utf8');
  expect(readClusterStatus(parseXml(xml)).vms).toEqual([
    { id: 'vm1', clone: 'vm1-clone', disabled: false, managed: true },
  ]);
});

type Reply = InstanceStatus & { engine: ReportedEngineStatus };

function replyOf(role: string): Reply {
  const [reply] = JSON.parse(released('0.8.0', `status-${role}.json`)) as [Reply];
  return reply;
}

test('supervisors of the last release give a protected VM', () => {
  const { report } = localInstanceOf(replyOf('primary'));
  const peer = { node: 'n2', status: 'in sync', condition: undefined };
  expect(protectionOf(evidenceOf('vm1', cluster(), report, [peer]))).toMatchObject({
    protected: true,
    primary: 'n1',
    since_ms: 1_799_216_222_113,
  });
});

test.each([
  ['no-space', /^free space on n1;/],
  ['moon-phase', /^(?:check that disk.*|read the logs) on n1/],
])('the local engine and the local supervisor may report the code %s', (code, remedy) => {
  const reply = replyOf('primary');
  const cause = { code: code as ReasonCode, node: 'n1' };
  const engine = {
    ...reply.engine,
    disks_refuse: true,
    errors: [{ subsystem: 'disks', message: 'reworded', cause }],
  };
  const condition = { name: 'unhealthy', reason: 'reworded', since_ms: null, cause } as const;
  for (const details of [
    { ...reply, engine, condition: null },
    { ...reply, condition },
  ]) {
    const { report } = localInstanceOf(details);
    expect(protectionOf(evidenceOf('vm1', cluster(), report, [])).next_step).toMatch(remedy);
  }
});

test('an instance from before release 0.8.0 is shown, and has a hazard with the upgrade step', () => {
  const current = replyOf('primary');
  const engine = {
    ...current.engine,
    engine_version: '0.7.0',
    totals: undefined,
    replica_read_errors: undefined,
  };
  const old = { ...current, engine };
  expect(localInstanceOf(old).report?.status).toBe('protected');
  expect(describeInstance(old, true)).toContain('primary, protected');
  expect(unsupportedRelease('vm1', old, cluster())).toEqual([
    {
      reason: expect.stringContaining('n1 runs release 0.7.0') as string,
      next_step: expect.stringMatching(/0\.8\.0 first.*pcs resource disable vm1-clone --wait$/) as string,
    },
  ]);
  expect(unsupportedRelease('vm1', current, cluster())).toEqual([]);
  // A restarted supervisor of the installed release fills in the missing fields.
  const restarted = { ...current, engine: { ...current.engine, engine_version: '0.7.0' } };
  expect(unsupportedRelease('vm1', restarted, cluster())).toHaveLength(1);
});

test('a secondary that has lost its link does not trust the attributes of the primary', () => {
  const reply = replyOf('secondary');
  const engine = { ...reply.engine, peer: { ...reply.engine.peer, connected: false } };
  const { report } = localInstanceOf({ ...reply, engine });
  const peer = { node: 'n1', status: 'protected', condition: undefined };
  expect(protectionOf(evidenceOf('vm1', cluster(), report, [peer])).reason).toMatch(
    /^n1 does not answer: .* may hang/,
  );
});

test('the check ignores a disabled VM unless it is named, and fails without a cluster', () => {
  const status = cluster({ instances: [], resource: 'target_role="Stopped"' });
  const local = { ...localInstanceOf({ phase: 'none' }), read_at_ms: 0 };
  const vms = [
    { resource: 'vm1', protection: protection(status, []), local, is_local: false, host_hazards: [] },
  ];
  expect(obstacles({ cluster: status, vms }, false)).toEqual([]);
  expect(obstacles({ cluster: status, vms }, true)).toHaveLength(1);
  expect(obstacles({ cluster: 'not connected', vms: [] }, false)).toHaveLength(1);
});

test('text from another node cannot control the terminal', () => {
  const found = protection(cluster(), [['solo', 'unprotected: a\u001b[2J\nb'], ['empty']]);
  expect(summarize({ resource: 'vm1', protection: found })).toContain('a\\u{1b}[2J\\u{a}b');
});
