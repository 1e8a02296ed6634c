// Boots an incremental backup as a trial VM, beside the original.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { kemari, outputOf } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitService, shell } from './boot-steps.js';
import { stepsOf } from './manual-steps.js';

const SHELL_PORT = 7001;
const IMAGE = '/var/lib/vm1.img';
const DISPLAY = "<video><model type='vga'/></video><graphics type='vnc' port='5900' passwd='secret'/>";
const XML = domainXml({ disk: { source: IMAGE } })
  .replace('</cmdline>', ' kemari.shell=1$&')
  .replace('</devices>', `${DISPLAY}$&`);
const LEFT_OVER = "find /var/tmp /run/kemari -maxdepth 1 -name '*trial*'";
const [{ prompt: NODE, command: COMMAND } = { prompt: '', command: '' }] = stepsOf(
  'docs/life-cycle.md',
  'Start a trial VM',
);

let guest: ProtectedGuest;
const run = (line: string) => shell(guest, NODE, line);
const engines = async () => (await run('pidof kemari-engine')).split(' ').length;

async function write(text: string): Promise<void> {
  const line = `echo ${text} | busybox dd of=/dev/vda conv=fsync 2>/dev/null && echo written`;
  expect(await ask(guest.lab, SHELL_PORT, line)).toBe('written');
}

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes) await shell(guest, node, `truncate -s 16M ${IMAGE}`);
  await writeDomain(guest.lab, RESOURCE, XML);
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
  const primary = await guest.protected();
  await awaitService(guest);
  for (const day of ['sunday', 'monday']) {
    await write(day);
    outputOf(await kemari(guest, primary, 'backup', `/srv/${day}`, '--incremental', '--json'));
  }
  await write('tuesday');
});
useProtectedGuest(() => guest);

/** Runs a command in a terminal, and returns when its guest answers. */
async function startTrial(session: string, command: string) {
  const tmux = (...words: string[]) => guest.lab.node(NODE).run(['tmux', '-S', '/run/tmux', ...words]);
  await tmux(
    'new-session',
    '-d',
    '-s',
    session,
    '-x',
    '160',
    '-y',
    '200',
    `${command}; echo "exit $?"; sleep 600`,
  );
  const shows = (pattern: RegExp) => {
    const find = async () => {
      const screen = await tmux('capture-pane', '-p', '-J', '-t', session);
      const match = pattern.exec(screen);
      if (match) return match[1] ?? match[0];
      throw new Error(screen);
    };
    return waitFor(`${pattern.source} in the terminal`, find, WAIT);
  };
  const enter = `nsenter --net=${await shows(/namespace (\S+)/)}`;
  await run(`${enter} ip address add ${guest.address.replace(/\d+$/, '200')}/24 dev tap0`);
  const dialogue = `exec 3<>/dev/tcp/${guest.address}/${SHELL_PORT} && echo "$0" >&3 && head -n 1 <&3`;
  const inGuest = (line: string) =>
    guest.lab.node(NODE).run([...enter.split(' '), 'bash', '-c', dialogue, line], WAIT);
  await waitFor('the trial VM', () => inGuest('echo up'), WAIT);
  return { shows, enter, inGuest, type: (...keys: string[]) => tmux('send-keys', '-t', session, ...keys) };
}

test('SIGKILL ends a trial VM, and a power-off removes what both have left', async () => {
  const killed = await startTrial('killed', `${COMMAND} --keep-macs`);
  expect(await killed.inGuest('busybox cat /sys/class/net/eth0/address')).toBe(guest.ethernet_address);
  await run(`kill -KILL ${await killed.shows(/Booted trial-(\d+)/)}`);
  await waitFor('the engine to end', async () => (await engines()) === 1, WAIT);
  expect(await run(LEFT_OVER)).not.toBe('');

  const trial = await startTrial('sunday', 'kemari try-backup /srv/sunday');
  expect(await trial.inGuest('busybox head -n 1 /dev/vda')).toBe('sunday');
  await trial.inGuest('echo ok; busybox sleep 1; busybox poweroff -f');
  await trial.shows(/exit 0/);
  expect(await run(LEFT_OVER)).toBe('');
});

test('a crash of its QEMU fails the command, and leaves nothing behind', async () => {
  const crash = String.raw`kill -KILL $(ls /run/kemari/.trial-*/*/ | grep -oP 'console-\K\d+')`;
  // A display's socket would hide a premature exit of the command.
  await run("cp -a /srv/sunday /srv/plain; sed -i 's,<video>.*</devices>,</devices>,' /srv/plain/domain.xml");
  const output = await run(
    `kemari try-backup /srv/plain &>/run/trial.out & until grep -q follows /run/trial.out; do kill -0 $!; sleep 1; done; ${crash}; wait $! || echo "exit $?"; cat /run/trial.out`,
  );
  expect(output).toMatch(/^exit 1\n.*the trial VM has failed/s);
  expect([await run(LEFT_OVER), await engines()]).toEqual(['', 1]);
});

test('a trial VM has the old data and no network, and the original keeps its connection', async () => {
  const traffic = await startTraffic(guest);
  const trial = await startTrial('monday', COMMAND);
  await run('rm /srv/monday/vda.qcow2; rm -r /srv/sunday /srv/monday');
  expect(await trial.inGuest('busybox head -n 1 /dev/vda')).toBe('monday');
  expect(await trial.inGuest('busybox cat /sys/class/net/eth0/address')).not.toBe(guest.ethernet_address);
  expect(await trial.inGuest('busybox cat /sys/class/dmi/id/product_uuid')).toMatch(
    /^(?!6f1c1d2e)[\da-f-]{36}$/,
  );
  await trial.inGuest('echo trial | busybox dd of=/dev/vda conv=fsync 2>&1');
  expect(await run(`head -n 1 ${IMAGE}`)).toBe('tuesday');

  const client = (await guest.lab.client.run(['ip', '-o', 'route', 'get', guest.address])).match(
    /src (\S+)/,
  )?.[1];
  const ping = `busybox ping -c 1 -W 3 ${client} >/dev/null; echo $?`;
  expect([await ask(guest.lab, SHELL_PORT, ping), await trial.inGuest(ping)]).toEqual(['0', '1']);
  expect(await run(`${trial.enter} ip -brief link | cut -d ' ' -f 1`)).toBe('lo\ntap0');

  await trial.inGuest('busybox setsid busybox sh -i </dev/ttyS0 >/dev/ttyS0 2>&1 & echo started');
  await trial.type('echo console-$((6*7))', 'Enter');
  await trial.shows(/console-42/);
  const greet = `import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); s.send(s.recv(12)); print(s.recv(2).hex())`;
  // The server offers one security type: none.
  expect(await run(`python3 -c '${greet}' ${await trial.shows(/socket (\S+)/)}`)).toBe('0101');

  expect(await run('kemari status --check; kemari status')).not.toContain('trial');
  await trial.type('C-]');
  await trial.shows(/exit 0/);
  expect([await run(LEFT_OVER), await engines()]).toEqual(['', 1]);
  await traffic.answered(50);
});
