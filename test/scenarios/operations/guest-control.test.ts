// Tests `kemari console`, `kemari reboot` and `kemari reset`. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };
const SHELL_PORT = 7001;
const LOG = `/var/log/kemari/${RESOURCE}.console`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await writeDomain(guest.lab, RESOURCE, domainXml().replace('</cmdline>', ' kemari.shell=1</cmdline>'));
  await guest.lab.node('n1').run(createCommand(RESOURCE));
});
useProtectedGuest(() => guest);

const run = (node: string, ...command: readonly string[]) => guest.lab.node(node).run(command, WAIT);
const inGuest = (line: string) => waitFor('the guest', () => ask(guest.lab, SHELL_PORT, line), WAIT);
const bootId = () => inGuest('busybox cat /proc/sys/kernel/random/boot_id');

/** Runs `kemari console` in a terminal, and returns once it is connected. */
async function openConsole(node: string, session: string) {
  const tmux = (...words: readonly string[]) => run(node, 'tmux', '-S', '/run/tmux', ...words);
  const script = `kemari console ${RESOURCE}-clone; echo "exit $?"; stty -a | grep -o ' icanon'; sleep 600`;
  await tmux('new-session', '-d', '-s', session, '-x', '120', script);
  const shows = (text: string) =>
    waitFor(
      `"${text}" in the terminal`,
      async () => {
        const screen = await tmux('capture-pane', '-p', '-J', '-t', session);
        if (screen.includes(text)) return true;
        throw new Error(screen);
      },
      WAIT,
    );
  await shows('Ctrl-]');
  return { shows, type: (...keys: readonly string[]) => tmux('send-keys', '-t', session, ...keys) };
}

test('the secondary names the node that runs the guest, and only root may connect', async () => {
  const primary = await guest.primary();
  for (const command of ['console', 'reboot', 'reset']) {
    const elsewhere = await guest.lab.exec(guest.other(primary), ['kemari', command, RESOURCE]);
    expect(elsewhere.exit_code).toBe(1);
    expect(elsewhere.stderr).toContain(`${RESOURCE} runs on ${primary}`);
  }
  const nobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'];
  const denied = await guest.lab.exec(primary, [...nobody, '/usr/sbin/kemari', 'console', RESOURCE]);
  expect(denied.exit_code).toBe(1);
  expect(denied.stderr).toContain('needs root');
  expect((await guest.lab.exec(primary, ['kemari', 'reset', 'vm9'])).stderr).toContain(
    'not running on any node',
  );
});

test('a console session runs commands, is logged, and ends with Ctrl-] or a switchover', async () => {
  const primary = await guest.primary();
  await inGuest('busybox setsid busybox sh -i </dev/ttyS0 >/dev/ttyS0 2>&1 & echo started');
  const first = await openConsole(primary, 'first');
  await first.type('echo one-$((6*7))', 'Enter');
  await first.shows('one-42');
  expect(await run(primary, 'cat', LOG)).toContain('one-42');

  // The output exceeds all socket and pipe buffers between QEMU and the stopped client.
  const client = (await run(primary, 'pgrep', '-f', '^\\S*kemari-engine console')).trim();
  await run(primary, 'kill', '-STOP', client);
  expect(await inGuest('busybox seq 70000 >/dev/ttyS0; echo printed')).toBe('printed');
  const second = await openConsole(primary, 'second');
  await second.type('echo two-$((6*7))', 'Enter');
  await second.shows('two-42');
  await run(primary, 'kill', '-CONT', client);
  await first.shows('another session has taken over');
  await second.type('C-]');
  await second.shows('exit 0\n icanon');

  const third = await openConsole(primary, 'third');
  const target = guest.other(primary);
  await run(primary, ...moveCommand(RESOURCE, target));
  await third.shows('no longer runs on this node');
  const fourth = await openConsole(target, 'fourth');
  await fourth.type('echo four-$((6*7))', 'Enter');
  await fourth.shows('four-42');
});

test.each([
  ['reboot', 1],
  ['reset', 0],
])('%s boots the guest again, and the VM stays protected', async (command, shutdowns) => {
  const primary = await guest.primary();
  const { generation, qemu_pid } = await guest.engine(primary);
  const pressed = async () => (await run(primary, 'cat', LOG)).split('POWER BUTTON').length;
  const [before, presses] = [await bootId(), await pressed()];
  await run(primary, 'kemari', command, RESOURCE);
  await waitFor('the next boot', async () => (await bootId()) !== before, WAIT);
  expect(await pressed()).toBe(presses + shutdowns);
  // A loss of the replica would have started another generation.
  expect(await guest.engine(primary)).toMatchObject({ state: 'protected', generation, qemu_pid });
});

test('the rebooted guest survives a power failure', async () => {
  const primary = await guest.primary();
  const before = await bootId();
  await guest.lab.power.off(primary);
  await guest.promotedOn(guest.other(primary), WAIT.timeout_ms);
  expect(await bootId()).toBe(before);
});
