import { join } from 'node:path';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { PROJECT } from '../lab/project.js';
import { hasVirtualization } from './host-vm.js';

test.each([
  ['flags\t\t: fpu vmx sse\n', true],
  ['model name\t: EPYC\nflags\t\t: fpu svm\n', true],
  ['flags\t\t: fpu svm_lock hypervisor\n', false],
  ['', false],
])('hardware virtualization in %j: %s', (cpuinfo, expected) => {
  expect(hasVirtualization(cpuinfo)).toBe(expected);
});

test.each([
  [[], 2, /^usage: run.sh/],
  [['--memory', 'much', 'true'], 2, /^usage: run.sh/],
  [['--share', '/nonexistent', 'true'], 125, /cannot share \/nonexistent/],
  [['true'], 125, /no image in \/nonexistent; build it with/],
])('run.sh rejects %j', async (args, code, message) => {
  const options = { env: { KEMARI_HOST_VM: '/nonexistent' }, reject: false };
  const { exitCode, stderr } = await execa('bash', [join(PROJECT, 'test/host-vm/run.sh'), ...args], options);
  expect(exitCode).toBe(code);
  expect(stderr).toMatch(message);
});
