import { appendFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

test('an ejected device and an edited domain XML are published for the other nodes', async () => {
  const status = { role: 'primary', state: 'protected', generation: 2 };
  const host = await Host.create({ status: { ...status, device_ejected: true } });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await appendFile(host.config, '<!-- edited -->\n');
  const hazards = async () => (await host.attribute('kemari-hazards-vm1')) ?? '';
  await eventually('the hazard', async () => (await hazards()).includes('device-ejected'));
  await host.setEngineScript({ status: { ...status, device_ejected: false } });
  await eventually('the end of the hazard', async () => !(await hazards()).includes('device-ejected'));
  await eventually('the edit', async () => (await host.attribute('kemari.pending.vm1')) === '["domain XML"]');
});
