import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';

/** Fails a start with a long reason, and lets a mock crm_mon report what Pacemaker stores of it. */
async function failStart(host: Host): Promise<string> {
  const config = `/etc/kemari/${'customer-'.repeat(9)}vm1.xml`;
  const { reason = '', stderr } = await host.run('start', { OCF_RESKEY_config: config });
  expect(reason.length).toBeGreaterThan(128);
  const stored = stderr.split('ocf-exit-reason:').at(-1)?.slice(0, 128) ?? '';
  const status = `<pacemaker-result><current_dc name="n1" with_quorum="true"/><nodes><node name="n1" online="true"/></nodes>
    <resource id="vm1" resource_agent="ocf:kemari:vm" role="Stopped" managed="true"/>
    <failure op_key="vm1_start_0" node="n1" exitcode="2" exitreason="${stored}"/></pacemaker-result>`;
  await writeFile(join(host.folder, 'bin', 'crm_mon'), `#!/bin/sh\ncat <<'END'\n${status}\nEND\n`, {
    mode: 0o755,
  });
  return reason;
}

test('status shows the whole text of an exit reason that Pacemaker cannot store', async () => {
  const host = await Host.create();
  const reason = await failStart(host);
  expect((await host.run('status vm1')).stdout).toContain(`vm1_start_0 failed on n1: ${reason}\n`);
  await host.setAttribute('kemari-reason-vm1', 'n1', 'another failure '.repeat(10));
  expect((await host.run('status vm1')).stdout).toContain("... (Pacemaker's log on n1 has the whole text)\n");
});
