// Pacemaker keeps 128 bytes of an exit reason. The cause and the remedy must fit, even with long names.
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { orphanReason } from '../../src/actions/orphans.js';
import { notPromotableReason, requireFencing } from '../../src/actions/cluster-checks.js';
import { lookUpNodes } from '../../src/config/resolve-hosts.js';
import { fallbackVerdict } from '../../src/actions/monitor/fallback.js';
import { messageOf } from '../../src/common/error.js';
import { pathsOf } from '../../src/common/paths.js';
import { parseXml } from '../../src/common/xml.js';
import { readVm } from '../../src/config/read-config.js';
import { checkRequirements } from '../../src/config/requirements.js';
import { syncEndpoints } from '../../src/config/sync-endpoints.js';
import { exitReasonLine } from '../../src/pacemaker/exit-reason.js';
import { readParameters } from '../../src/pacemaker/parameters.js';
import { DurableStore, initialState } from '../../src/state/durable-state.js';
import { least, withDevices } from '../domain/domains.js';
import { readDomain } from '../fixtures/read-domain.js';

const RESOURCE = 'customer-db01';
const [A, B, C] = ['node-a.example.com', 'node-b.example.com', 'node-c.example.com'];
const IMAGE = `/var/lib/libvirt/images/${RESOURCE}`;
const env = { OCF_RESOURCE_INSTANCE: RESOURCE, OCF_RESKEY_CRM_meta_on_node: A };
const paths = pathsOf(RESOURCE, {});
const example = await readVm(fileURLToPath(new URL('../../ocf/examples/vm2.xml', import.meta.url)), {});
const disks = example.disks.map((disk) => ({
  ...disk,
  source: { kind: 'local', path: `${IMAGE}.qcow2` } as const,
}));

const check =
  (change: Partial<typeof example>, parameters = {}) =>
  () =>
    checkRequirements({ ...example, disks: [], ...change }, readParameters({ ...env, ...parameters }));
const domain = (xml: string) => () => readDomain(xml, `/etc/kemari/${RESOURCE}.xml`);
const cib = (content: string) => parseXml(`<cib><nodes><node uname="${A}"/></nodes>${content}</cib>`);
const fencing = (content: string) => () => {
  requireFencing(cib(content));
};
const endpoints = (node: string) => () => {
  const addresses = new Map([A, B].map((name) => [name, { address: '192.168.100.11', port: undefined }]));
  return syncEndpoints({ addresses, from: 'node attribute kemari-sync-address' }, 7900, node);
};

/** Returns the error for a state.json with this content. The message names the default state directory. */
const stateError = (content: object) => async () => {
  const folder = await mkdtemp('/tmp/kemari-state-');
  const temporary = pathsOf(RESOURCE, { KEMARI_STATE_DIR: folder });
  try {
    await mkdir(temporary.state_dir);
    await writeFile(temporary.state, JSON.stringify(content));
    const reason = await new DurableStore(temporary).open(example.uuid).then(() => '', messageOf);
    return reason.replaceAll(temporary.state, paths.state);
  } finally {
    await rm(folder, { recursive: true });
  }
};

test.each<[cause: string, remedy: string, produce: () => unknown]>([
  ['unsupported version 4', 'install the newer kemari on this node again', stateError({ version: 4 })],
  ['is damaged', 'see "Damaged state.json" in docs/troubleshooting.md', stateError({ version: 2 })],
  [
    'belongs to VM',
    'remove the file if that VM was deleted',
    stateError(initialState('00000000-0000-4000-8000-000000000000')),
  ],
  ['.xml does not exist', 'on every node', () => readVm(`/etc/kemari/${RESOURCE}.xml`, {})],
  ['[tpm] is not supported', 'run kemari check-config', domain(withDevices('<tpm/>'))],
  [
    'attribute rawio of [disk] is not supported',
    'run kemari check-config',
    domain(withDevices("<disk rawio='yes'><source file='/a'/><target dev='vda'/></disk>")),
  ],
  ['[vcpu] has the number "0"', 'from 1 to 64', domain(least.replace('<vcpu>1', '<vcpu>0'))],
  ['not a libvirt domain', 'xmllint --noout', domain(least.replace('</interface>', ''))],
  ['processing instruction', 'remove it', domain(`${least}<?boot fast?>`)],
  ['parameter sync_address', 'n1:10.0.0.1;n2:10.0.0.2', () => readParameters({ OCF_RESKEY_sync_address: A })],
  ['is invalid', 'letters, digits, "_", "." and "-"', () => pathsOf(`${RESOURCE}:a`, {})],
  ['cannot read [kernel]', 'copy it to this host', check({ kernel: `${IMAGE}-vmlinuz` })],
  ['was not found', 'attach the shared storage on this host', check({ disks })],
  [
    'was not found',
    "create a blank disk of the peer's size",
    check({ disks }, { OCF_RESKEY_disk_mode: 'replicated' }),
  ],
  [
    'start failed: disk vda',
    'check that its storage is mounted',
    async () => {
      const known = { state: fileURLToPath(import.meta.url) };
      const checking = checkRequirements({ ...example, disks }, readParameters(env), known);
      return `start failed: ${await checking.then(String, messageOf)}`;
    },
  ],
  [
    'cannot be run',
    'mode 755',
    check({}, { OCF_RESKEY_monitor_scripts: `/usr/local/bin/check-${RESOURCE}` }),
  ],
  ['.key does not exist', 'kemari keygen', check({}, { OCF_RESKEY_key: `/etc/kemari/${RESOURCE}.key` })],
  [`does not list this node, ${C}`, 'crm_node -l shows', endpoints(C)],
  ['the same sync address', 'give each node its own', endpoints(A)],
  [
    'cannot be resolved',
    'fix /etc/hosts or DNS',
    () => lookUpNodes([A], '-sync', () => Promise.reject(new Error('ENOTFOUND'))),
  ],
  [
    'the local address',
    'fix /etc/hosts or DNS',
    () => lookUpNodes([A], '-sync', () => Promise.resolve({ address: '127.0.1.1' })),
  ],
  [
    'fencing is turned off',
    'pcs property set stonith-enabled=true',
    fencing('<crm_config><nvpair name="stonith-enabled" value="false"/></crm_config>'),
  ],
  [
    'does not power nodes off',
    'pcs stonith level',
    fencing('<primitive id="san" class="stonith" type="fence_mpath"/>'),
  ],
  [
    'Not a promotable clone',
    `pcs resource cleanup ${RESOURCE}`,
    () => notPromotableReason(cib(`<primitive id="${RESOURCE}" provider="kemari" type="vm"/>`), env),
  ],
  ['run directory is missing', 'stop the resource', () => orphanReason(paths, ['PID 4194304'])],
  [
    'supervisor have exited',
    `see ${paths.log}`,
    async () => {
      const stopped = pathsOf(RESOURCE, { KEMARI_RUN_DIR: '/nowhere' });
      const message = `the supervisor does not listen on ${paths.supervisor_socket}`;
      return (await fallbackVerdict(stopped, env, { code: 'not-running', message })).reason;
    },
  ],
])('"%s" and "%s" fit in the exit reason', async (cause, remedy, produce) => {
  const reason = await Promise.resolve().then(produce).then(String, messageOf);
  const kept = exitReasonLine(reason).split('ocf-exit-reason:').at(-1)?.slice(0, 128);
  expect(kept).toContain(cause);
  expect(kept).toContain(remedy);
});
