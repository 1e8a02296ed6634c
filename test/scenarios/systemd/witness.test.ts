// Runs kemari-witness.service in a host VM that boots systemd.
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';

const TIMEOUT_S = 900;

test(
  'the witness service runs without root and sees only its own keys',
  { timeout: (TIMEOUT_S + 60) * 1000 },
  async () => {
    const job = [
      '--memory',
      '1024',
      '--timeout',
      String(TIMEOUT_S),
      '--',
      'bash',
      'test/host-vm/systemd/witness.sh',
    ];
    const env = { KEMARI_HOST_VM: join(PROJECT, 'cache/host-vm-systemd') };
    const { stdout } = await execa('bash', ['test/host-vm/run.sh', ...job], {
      cwd: PROJECT,
      env,
      lines: true,
    });
    const keys = ['etc/kemari/witness.d/other.key', 'etc/kemari/witness.key'];
    expect(stdout).toEqual([
      'enabled=disabled',
      'verify=',
      'without_key=5',
      `keys=/${keys.join(' /')}`,
      `visible=${keys.join(' ')}`,
      expect.stringMatching(/^Uid=18\d{8}$/),
      'CapPrm=0000000000000000',
      'NoNewPrivs=1',
      'Seccomp=2',
      'stopped=success 0',
    ]);
  },
);
