// The settings of a witness and the hazards of status, on a node with a mock of sbd.
import { beforeEach, expect, test, vi } from 'vitest';
import { readSbdHazards } from '../../../src/monitoring/read-hazards.js';
import { parseCib } from '../../../src/pacemaker/cib.js';
import { parseCmap } from '../../../src/pacemaker/corosync-links.js';
import { readRunningSbd, type RunningSbd } from '../../../src/pacemaker/sbd/node.js';
import { readWitnessSettings } from '../../../src/supervisor/witness/witness-settings.js';

const node = vi.hoisted(() => ({ cmap: '', sbd_start: undefined as string | undefined }));
vi.mock('../../../src/pacemaker/sbd/node.js');
vi.mock('../../../src/pacemaker/tools.js', () => ({ corosyncMap: () => Promise.resolve(node.cmap) }));
vi.mock('../../../src/witness/key.js', () => ({
  witnessKeyPath: () => '',
  readWitnessKey: () => Promise.resolve({}),
}));
vi.mock('../../../src/common/kept-result.js', async (original) => ({
  ...(await original()),
  fileVersion: () => Promise.resolve(node.sbd_start),
}));

const nodes = (count: number) =>
  Array.from({ length: count }, (_, at) => ({
    [`nodelist.node.${at}.name`]: `n${at + 1}`,
    [`nodelist.node.${at}.nodeid`]: at + 1,
    [`nodelist.node.${at}.ring0_addr`]: `192.0.2.${at + 1}`,
  })).reduce((all, one) => ({ ...all, ...one }));
const DEVICE = { ...nodes(2), 'quorum.device.model': 'net', 'quorum.device.net.host': '192.0.2.9' };
const SHORT_DEVICE = { ...DEVICE, 'quorum.device.timeout': 3000, 'quorum.device.sync_timeout': 8000 };

function setUp(cmap: Record<string, string | number>, sbd: Partial<RunningSbd> | undefined) {
  node.cmap = Object.entries(cmap)
    .map(([key, value]) => `${key} (str) = ${value}`)
    .join('\n');
  node.sbd_start = sbd && expect.getState().currentTestName;
  vi.mocked(readRunningSbd).mockResolvedValue(
    sbd && {
      watchdog: { device: '/dev/watchdog', identity: 'iTCO_wdt', is_software: false },
      ...{ watchdog_ms: 10_000, pacemaker_watchdog_ms: 10_000, has_disks: false, ...sbd },
    },
  );
}

const settings = () =>
  readWitnessSettings({ witness: [], key: '' }, () => Promise.resolve(parseCib('<nodes/>')));

beforeEach(() => {
  vi.clearAllMocks();
});

test.for([
  ['a device and no SBD', DEVICE, undefined, false],
  ['a device and SBD with a disk', DEVICE, { has_disks: true }, false],
  ['a device and diskless SBD', SHORT_DEVICE, {}, true],
  ['three nodes and diskless SBD', nodes(3), {}, false],
] as const)("whether a primary needs the device's vote with %s", async ([, cmap, sbd, needs_device_vote]) => {
  setUp(cmap, sbd);
  expect(await settings()).toMatchObject({ needs_device_vote });
});

test.for([
  ["the device's default timeouts", DEVICE, {}, 'sync_timeout'],
  ['two votes', nodes(2), {}, 'no third machine for a witness: run kemari tune'],
  ['a short watchdog timeout', nodes(3), { watchdog_ms: 3000 }, 'SBD_WATCHDOG_TIMEOUT'],
] as const)('a pair does not arm with %s', async ([, cmap, sbd, timer]) => {
  setUp(cmap, sbd);
  expect(await settings()).toMatchObject({ problem: expect.stringContaining(timer) as string });
});

test('timers that prevent the arming leave an unprotected guest its tie-break', async () => {
  setUp(DEVICE, {});
  expect(await settings()).toEqual({ problem: expect.any(String) as string, needs_tie_break: true });
});

test('the supervisor searches the processes once for each start of sbd', async () => {
  setUp(SHORT_DEVICE, undefined);
  await settings();
  expect(readRunningSbd).not.toHaveBeenCalled();
  for (const start of ['first', 'first', 'second']) {
    setUp(SHORT_DEVICE, {});
    node.sbd_start = start;
    await settings();
  }
  expect(readRunningSbd).toHaveBeenCalledTimes(2);
});

test.for([
  ['fitting timers', 30, {}, []],
  ['a fencing that ends early', 12, {}, [expect.stringContaining('stonith-watchdog-timeout')]],
  ['a disk', 12, { has_disks: true }, []],
  ['no watchdog', 30, { watchdog: undefined }, [expect.stringContaining('no sbd feeds a watchdog')]],
  ['no sbd', 30, undefined, [expect.stringContaining('no sbd feeds a watchdog')]],
] as const)('the hazards of status with %s', async ([, wait_s, sbd, reasons]) => {
  setUp(SHORT_DEVICE, sbd);
  const cib = parseCib(`<cib><crm_config><cluster_property_set>
    <nvpair name="have-watchdog" value="true"/><nvpair name="stonith-watchdog-timeout" value="${wait_s}"/>
  </cluster_property_set></crm_config></cib>`);
  const hazards = await readSbdHazards(cib, parseCmap(node.cmap), true);
  expect(hazards.map(({ reason }) => reason)).toEqual(reasons);
  expect(await readSbdHazards(cib, parseCmap(node.cmap), false)).toEqual([]);
});
