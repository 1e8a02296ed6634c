import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { whilePlanningRelease } from '../../../src/cli/adopt/guest-state.js';
import { Session } from '../../../src/cli/adopt/session.js';
import { lastParameters } from '../../../src/cli/adopt/survey-copies.js';
import { readDomainState } from '../../../src/cli/adopt/virsh.js';
import { AgentError } from '../../../src/common/error.js';
import { domain, VM, XML } from './reports.js';

vi.mock('../../../src/cli/adopt/saved-definition.js', () => ({
  readSaved: () => Promise.resolve(undefined),
}));
vi.mock('../../../src/cli/adopt/survey-copies.js');
vi.mock('../../../src/cli/adopt/virsh.js');
vi.mock('../../../src/disks/configured-vm.js');
vi.mock('../../../src/pacemaker/tools.js', async (original) => ({
  ...(await original<object>()),
  nodeName: () => Promise.resolve('n1'),
}));
vi.mock('../../../src/monitoring/overview.js', () => ({
  readOverview: () => Promise.resolve({ cluster: { vms: [] }, vms: [] }),
}));

const open = (dry_run: boolean) => Session.open('release', { dry_run, yes: true, json: false, rsh: [] }, {});

beforeEach(() => {
  const [umask, argv] = [process.umask(0o077), process.argv];
  process.argv = ['node', 'kemari', 'release', 'vm1', '--yes'];
  return () => {
    process.umask(umask);
    process.argv = argv;
  };
});

test("a session does not use the operator's umask", async () => {
  await open(false);
  expect(process.umask(0o077)).toBe(0o022);
});

const NEXT = 'To continue, run: kemari release vm1 --yes';

test.each([
  [null, false, `Neither Kemari nor libvirt on n1 runs the guest. ${NEXT}`],
  [domain(), false, `The guest is running under libvirt on n1. ${NEXT}`],
  [domain(), true, 'The guest is running under libvirt on n1'],
])('a refused release without a saved definition reports the guest (%#)', async (state, dry_run, text) => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-test-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const config = join(folder, 'vm1.xml');
  await writeFile(config, XML);
  vi.mocked(lastParameters).mockResolvedValue({ config });
  vi.mocked(readDomainState).mockImplementation(({ uuid }) =>
    Promise.resolve(uuid === VM.uuid ? state : null),
  );
  const refuse = () => Promise.reject(new AgentError('refused', 'n2 is offline'));
  await expect(whilePlanningRelease(await open(dry_run), 'vm1', refuse)).rejects.toMatchObject({
    code: 'refused',
    message: `n2 is offline. ${text}`,
  });
});
