// The arguments of `kemari drill`, and its relay against the mock engine.
import { execa } from 'execa';
import { expect, inject, test } from 'vitest';
import { isAlive } from '../../../src/common/process-identity.js';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

function run(host: Host, words: string, input = '') {
  const options = { env: host.env, extendEnv: false, reject: false, input };
  return execa(process.execPath, [inject('kemari'), ...words.split(' ')], options);
}

test.each([
  ['', 'confirm with --yes'],
  [' --yes --timeout 0', 'invalid --timeout "0"'],
  [' --yes --ping guest', 'invalid --ping "guest"'],
])('"kemari drill vm1%s" does not query the cluster', async (options, reason) => {
  const host = await Host.create();
  const { exitCode, stderr } = await run(host, `drill vm1${options}`, 'y\n');
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining(reason)]);
  expect(await host.clusterCalls()).toEqual([]);
});

test('the relay kills only a primary that is protected with the expected peer', async () => {
  const peer = { connected: true, node: 'n2', engine_id: null, connections: 1 };
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 4, peer } });
  await host.run('start');
  const { engine, qemu } = await host.record();
  const alive = () => [engine, qemu].filter((one) => one && isAlive(one)).length;
  const kill = (node: string) => `${JSON.stringify({ command: 'kill', resource: 'vm1', peer: node })}\n`;
  const { stdout } = await run(host, 'relay-drill', `{"command":"reboot"}\n${kill('n3')}`);
  expect(stdout.split('\n')).toEqual([
    expect.stringContaining('unknown request'),
    expect.stringContaining('vm1 is no longer protected with n3'),
  ]);
  expect(alive()).toBe(2);
  expect((await run(host, 'relay-drill', kill('n2'))).stdout).toBe('{"ok":{}}');
  await eventually('the end of both processes', () => Promise.resolve(alive() === 0));
});
