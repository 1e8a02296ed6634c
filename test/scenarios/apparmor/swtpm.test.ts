// The rules of packaging/apparmor, on Debian's kernel. Only Ubuntu's kernel enforces the rule for Unix sockets.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import type { EngineSpec } from '../../../src/config/engine-spec.js';
import { SWTPM_PROFILE_REMEDY } from '../../../src/host/apparmor.js';
import { downloadPackages } from '../../host-vm/packages.js';
import { PROJECT } from '../../lab/project.js';

const sample = JSON.parse(
  readFileSync(join(PROJECT, 'test/contract/spec/engine.json'), 'utf8'),
) as EngineSpec;
const tpm = {
  source: { kind: 'local', path: '/tmp/vm1.tpm' },
  format: 'raw',
  read_only: false,
  bus: 'tpm-crb',
};
const SPEC = {
  ...sample,
  listen: { address: '127.0.0.1', port: 7900 },
  peers: [{ node: 'n2', address: '127.0.0.2', port: 7900 }],
  transport: { kind: 'plain' },
  supervisor: null,
  machine: {
    ...sample.machine,
    kernel: null,
    initrd: null,
    cmdline: '',
    memory_mib: 128,
    interfaces: sample.machine.interfaces.map((nic) => ({ ...nic, properties: { bootindex: '1' } })),
    disks: [tpm],
  },
};

test("a TPM starts under swtpm's profile only after doctor's remedy", async () => {
  const install = await downloadPackages('host-vm', 'apparmor', ['apparmor', 'swtpm']);
  const args = [
    'test/host-vm/run.sh',
    '--prepare',
    install,
    '--',
    'bash',
    'test/scenarios/apparmor/start-tpm.sh',
  ];
  const env = { KEMARI_TEST_SPEC: JSON.stringify(SPEC), KEMARI_TEST_REMEDY: SWTPM_PROFILE_REMEDY };
  const { stdout } = await execa('bash', args, { cwd: PROJECT, env });
  console.log(stdout);
  expect(stdout).toMatch(/^before=.*"ERROR".*swtpm/m);
  expect(stdout).toMatch(/^before_denials=.*profile="swtpm"/m);
  expect(stdout).toMatch(/^after=.*"ready"/m);
  expect(stdout).toMatch(/^after_denials=$/m);
});
