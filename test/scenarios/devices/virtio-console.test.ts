// An imported guest whose only console is virtio, and whose real-time clock is five hours behind UTC.
import { beforeAll, expect, test } from 'vitest';
import { domainPath, domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };
const SHELL_PORT = 7001;
const HOUR_S = 3600;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const original = domainXml()
    .replace('console=ttyS0', 'console=hvc0 kemari.shell=1 kemari.modules=virtio_console')
    .replace("<console type='pty'/>", "<console type='pty'><target type='virtio' port='0'/></console>")
    .replace('<devices>', "<clock offset='variable' adjustment='-18000' basis='utc'/>$&");
  const n1 = guest.lab.node('n1');
  await writeDomain(guest.lab, 'original', original);
  await n1.run(['kemari', 'import', domainPath('original'), domainPath(RESOURCE)], WAIT);
  await writeDomain(guest.lab, RESOURCE, await n1.run(['cat', domainPath(RESOURCE)]));
  await n1.run(createCommand(RESOURCE));
});
useProtectedGuest(() => guest);

const inGuest = (line: string) => waitFor('the guest', () => ask(guest.lab, SHELL_PORT, line), WAIT);

/** Types into `kemari console` until the session ends, and waits for the guest's answer in the console log. */
async function keepTyping(node: string, word: string): Promise<void> {
  const typist = `while echo 'echo ${word}-$((6*7))'; do sleep 0.005; done | kemari console ${RESOURCE} >/dev/null`;
  await guest.lab.node(node).start(['sh', '-c', typist]);
  const grep = ['grep', '-m1', `${word}-42`, `/var/log/kemari/${RESOURCE}.console`];
  await waitFor(`the answer on ${node}`, () => guest.lab.node(node).run(grep), WAIT);
}

async function rtcOffsetInHours(): Promise<number> {
  const rtc_s = Number(await inGuest('busybox cat /sys/class/rtc/rtc0/since_epoch'));
  return Math.round((rtc_s - Date.now() / 1000) / HOUR_S);
}

test('the console, the clock and a connection survive a switchover and a failover while the user types', async () => {
  const traffic = await startTraffic(guest);
  const first = await guest.primary();
  const second = guest.other(first);
  await inGuest('busybox setsid busybox sh -i </dev/hvc0 >/dev/hvc0 2>&1 & echo started');
  expect(await rtcOffsetInHours()).toBe(-5);
  await keepTyping(first, 'booted');

  await guest.lab.node(first).run(moveCommand(RESOURCE, second), WAIT);
  await guest.promotedOn(second);
  await guest.protected();
  await keepTyping(second, 'moved');

  await guest.lab.power.off(second);
  await guest.promotedOn(first, WAIT.timeout_ms);
  await keepTyping(first, 'promoted');
  await traffic.answered(50);
  expect(await rtcOffsetInHours()).toBe(-5);
});
