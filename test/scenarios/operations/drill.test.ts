// `kemari drill` in both forms, on two VMs that run in opposite directions.
import { createInterface } from 'node:readline';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { SUBNETS, switchPort } from '../../lab/networks.js';
import type { ExecResult } from '../../lab/place.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { expectRefusal, kemari, outputOf, SLOW } from './disk-commands.js';
import { installRemoteShell, RSH_OPTION, withRemoteShell } from './remote-shell.js';

let guest: ProtectedGuest;
let second: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  second = new ProtectedGuest(lab, 2);
  await installRemoteShell(guest);
  await guest.create();
  await writeDomain(lab, 'vm2', domainXml({ number: 2 }));
  await lab.node('n1').run(createCommand('vm2'));
  await second.protected();
});
useProtectedGuest(() => guest);

async function pair(): Promise<[primary: string, secondary: string]> {
  const primary = await guest.protected();
  await guest.lab.node(primary).run(['kemari', 'status', '--wait']);
  await guest.lab.idle(primary);
  return [primary, guest.other(primary)];
}

/** Answers the question on a terminal. */
async function onTerminal(node: string, answer: string, ...options: string[]): Promise<ExecResult> {
  const line = ['kemari drill vm1', ...options.map((word) => `'${word}'`)].join(' ');
  const result = await guest.lab.exec(node, ['script', '-qec', line, '/dev/null'], {
    ...SLOW,
    input: `${answer}\n`,
  });
  console.log(`${node}# ${line}\n${result.stdout}`);
  return result;
}

/** The supervisor deletes the degraded monitor result some seconds after the guest is protected. */
async function expectNoFailures(node: string): Promise<void> {
  await expect
    .poll(async () => (await guest.lab.status(node)).failures, { timeout: 90_000, interval: 1000 })
    .toEqual([]);
}

async function failCounts(node: string): Promise<string[]> {
  const status = await guest.lab.node(node).run(['cibadmin', '--query', '--scope', 'status']);
  return [...status.matchAll(/name="fail-count-([^"]+)" value="([^"]+)"/g)]
    .map(([, name, count]) => `${name}=${count}`)
    .sort();
}

test('a drill that is declined, unsafe or cannot report changes nothing', async () => {
  const [primary, secondary] = await pair();
  const { engine_id } = await guest.engine(primary);
  const declined = await onTerminal(primary, 'n');
  expect([declined.exit_code, declined.stdout]).toEqual([1, expect.stringContaining('it was not confirmed')]);
  expectRefusal(
    await kemari(guest, primary, 'drill', '--yes', '--fence'),
    `run this command on ${secondary}`,
  );
  expectRefusal(await kemari(guest, primary, 'drill', '--yes', '--rsh', 'false'), `drill on ${secondary}`);
  const fence = ['--yes', '--fence'];
  expectRefusal(await kemari(guest, secondary, 'drill', ...fence, '--ping', guest.address), 'failed to ping');
  const manage = (value: string) =>
    guest.lab
      .node(primary)
      .run(['crm_resource', '-r', 'vm2-clone', '--meta', '-p', 'is-managed', '-v', value]);
  await manage('false');
  expectRefusal(await kemari(guest, secondary, 'drill', ...fence), 'vm2: unprotected');
  await manage('true');
  expect(await guest.engine(primary)).toMatchObject({ engine_id, state: 'protected' });
});

test("a kill on the primary keeps the connection, and removes only the drill's failure record", async () => {
  const [primary, secondary] = await pair();
  const { lab } = guest;
  // With this threshold, the instance restarts only after the cleanup.
  await lab
    .node(primary)
    .run(['crm_resource', '-r', 'vm1-clone', '--meta', '-p', 'migration-threshold', '-v', '2']);
  onTestFinished(async () => {
    await lab.node(primary).run(['crm_resource', '-r', 'vm1-clone', '--meta', '-d', 'migration-threshold']);
  });
  for (const resource of ['vm1', 'vm2'])
    await lab.node(primary).run(['attrd_updater', '-n', `fail-count-${resource}#monitor_6000`, '-U', '1']);
  await lab.node(primary).run(['ip', 'address', 'add', `${SUBNETS.lan}.200/24`, 'dev', 'br0']);
  const traffic = await startTraffic(guest);
  const { exit_code, stdout } = await withRemoteShell(guest, secondary, () =>
    onTerminal(primary, 'y', '--ping', guest.address, ...RSH_OPTION),
  );
  expect(stdout).toMatch(
    new RegExp(`kept running on ${secondary}\\s+network gap .*\\s+ping gap .*\\s+unprotected `),
  );
  expect(stdout).not.toMatch(/asyncmon|down: /);
  expect(exit_code).toBe(0);
  expect(await lab.node(primary).run(['kemari', 'status', '--check'])).not.toContain('last failure');
  await expectNoFailures(primary);
  expect(await failCounts(primary)).toEqual(['vm1#monitor_6000=1', 'vm2#monitor_6000=1']);
  expect(await guest.primary()).toBe(secondary);
  await traffic.answered(50);
});

test('a kill from the secondary pings from the other node, and notices that the switch drops the frames', async () => {
  const [primary, secondary] = await pair();
  const { lab } = guest;
  const addresses = (change: string) =>
    Promise.all(
      lab.nodes.map((node, at) =>
        lab.node(node).run(['sh', '-ec', `ip address flush dev br0; ${change.replace('N', String(at))}`]),
      ),
    );
  await addresses(`ip address add ${SUBNETS.lan}.20N/24 dev br0`);
  // Like port security, this leaves the carrier up. The secondary still reaches its own guest.
  const port = (...master: string[]) =>
    lab.hub.run(['ip', 'link', 'set', switchPort(secondary, 'lan'), ...master]);
  await port('nomaster');
  const { exit_code, stdout } = await withRemoteShell(guest, primary, () =>
    kemari(guest, secondary, 'drill', '--yes', '--json', '--ping', guest.address, ...RSH_OPTION),
  );
  await port('master', 'lan');
  await addresses(':');
  expect([exit_code, JSON.parse(stdout)]).toMatchObject([
    2,
    { ping_node: primary, problems: [expect.stringContaining(`the switch port of ${secondary}`)] },
  ]);
  expect((await lab.exec(primary, ['pgrep', '-x', 'ping'])).exit_code).toBe(1);
});

test('after an interrupt, the guest survives a kill from the secondary, and the printed steps finish the drill', async () => {
  const [primary, secondary] = await pair();
  const { lab } = guest;
  const traffic = await startTraffic(guest);
  const script = 'echo $$; exec kemari drill vm1 --yes "$@" 2>&1';
  const lines: string[] = [];
  const { exitCode } = await withRemoteShell(guest, primary, async () => {
    const { child } = await lab.node(secondary).start(['bash', '-c', script, 'bash', ...RSH_OPTION]);
    for await (const line of createInterface({ input: child.stdout })) {
      lines.push(line);
      if (line.includes('killing')) await lab.node(secondary).run(['kill', '-INT', lines[0] ?? '']);
    }
    return child;
  });
  console.log(lines.join('\n'));
  const [, steps = ''] = /interrupted\. .* run: (.*)/.exec(lines.join('\n')) ?? [];
  expect([exitCode, steps]).toEqual([3, expect.stringContaining('cleanup')]);
  await guest.promotedOn(secondary);
  await lab.node(secondary).run(['bash', '-ec', steps]);
  await lab.idle(secondary);
  expect((await lab.status(secondary)).failures.filter(({ node }) => node === primary)).toEqual([]);
  await traffic.answered(50);
});

test('a fencing keeps the connections of both guests', async () => {
  const [primary, secondary] = await pair();
  const { lab } = guest;
  if ((await second.primary()) === primary) await lab.node(primary).run(moveCommand('vm2', secondary));
  await pair();
  const traffics = [await startTraffic(guest), await startTraffic(second)];
  const boots = await guest.coldBoots();
  const times = {
    kept_running: true,
    gap_ms: expect.any(Number) as number,
    unprotected_ms: expect.any(Number) as number,
  };
  expect(outputOf(await kemari(guest, secondary, 'drill', '--fence', '--yes', '--json'))).toEqual({
    ...{ resource: 'vm1', fault: 'fence', node: primary, result: 'passed', problems: [] },
    ...{ ping_gap_ms: null, ping_node: null },
    vms: [
      { resource: 'vm1', loses: 'primary', survivor: secondary, ...times },
      { resource: 'vm2', loses: 'replica', survivor: secondary, ...times },
    ],
  });
  await lab.node(secondary).run(['kemari', 'status', '--check']);
  expect(await lab.node(secondary).run(['stonith_admin', '--history', primary, '--verbose'])).toContain(
    'kemari-drill',
  );
  await expectNoFailures(secondary);
  expect(await guest.coldBoots()).toBe(boots);
  await Promise.all(traffics.map((traffic) => traffic.answered(50)));
});
