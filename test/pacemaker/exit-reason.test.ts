import { expect, test } from 'vitest';
import { fromAscii } from '../../src/pacemaker/ascii.js';
import { exitReasonLine, mayBeShortened, wholeReason } from '../../src/pacemaker/exit-reason.js';

test('a reason is one line, without what Pacemaker would escape', () => {
  expect(exitReasonLine('/etc/vm1.xml:15: <disk> in\n<devices>\u001b[31m is not supported ')).toBe(
    'ocf-exit-reason:/etc/vm1.xml:15: [disk] in [devices] [31m is not supported\n',
  );
});

test('a reason is ASCII, so that Pacemaker cannot cut it within a character', () => {
  expect(exitReasonLine('Grüße… 90 °C \uFFFD \ud83d 漢 ＜')).toBe(
    `${String.raw`ocf-exit-reason:Gr\u00fc\u00dfe... 90 \u00b0C \ufffd \ud83d \u6f22 \uff1c`}\n`,
  );
});

/** What Pacemaker stores: 128 bytes of the last exit reason. */
const stored = (reason: string): string =>
  (exitReasonLine(reason).trimEnd().split('ocf-exit-reason:').at(-1) ?? '').slice(0, 128);

test.each([
  ['create it (', 'truncate -s 512M /var/lib/images/vm1.img', ')'],
  ['only if it is powered off, run: ', 'stonith_admin --confirm node-b.example.com', ''],
  ['run ', 'pcs resource ban vm1-clone n2 && kemari invalidate vm1', ', then wait'],
  ['see the manual, or ', 'delete /var/lib/kemari/vm1/failover.journal to boot without its writes', ''],
  ['run ', 'apt-get install qemu-utils', ' (it is missing)'],
  ['', "pcs resource update vm1 sync_address='n1:10.0.0.1;n2:10.0.0.2'", '; then wait'],
])('Pacemaker stores "%s%s" whole or not at all', (before, command, after) => {
  const program = command.split(' ')[0] ?? '';
  for (let length = 1; length < 110; length++) {
    const cause = `/${'x'.repeat(length)} was not found`;
    const head = `${cause}: ${before}${command}`;
    const kept = stored(`${head}${after}`);
    expect(kept).toContain(cause);
    if (head.length + after.length <= 128) expect(kept).toContain(command);
    else if (kept.includes(program)) expect(kept).toContain(command);
  }
});

test('a long reason stays whole in the log, and Pacemaker stores its first clauses', () => {
  const reason = `the script failed: ${'unreachable '.repeat(20)}guest`;
  expect(exitReasonLine(reason)).toContain(`ocf-exit-reason:${reason}\n`);
  expect(stored(reason)).toBe('the script failed ... (see kemari doctor)');
  expect(stored('unreachable '.repeat(20))).toBe(`${'unreachable '.repeat(10)}...`);
  expect(stored('x'.repeat(200))).toBe('x'.repeat(128));
});

test.for([30, 31, 32, 33, 34, 35])('a reason in another script is restored after %i letters', (length) => {
  const reason = `/${'x'.repeat(length)}/${'диск'.repeat(10)}.img was not found: mount its storage`;
  const shortened = fromAscii(stored(reason));
  expect(reason.startsWith(shortened.replace(/ \.\.\.$/, ''))).toBe(true);
  expect(mayBeShortened(shortened)).toBe(true);
  expect(wholeReason(shortened, 'n1', reason)).toBe(reason);
});
