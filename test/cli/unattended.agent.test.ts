// The commands as a scheduled job or a monitoring account runs them. `scenarios/operations` repeats this on a cluster.
import { chmod, copyFile, cp, mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { expect, inject } from 'vitest';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';
import { testWith } from '../fixtures/prerequisites.js';

const test = testWith('root');

test('--if-primary leaves the work to another node, without any PATH', async () => {
  const host = await Host.create();
  const mockStatus = (script: string) =>
    writeFile(join(host.folder, 'bin', 'crm_mon'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const printVm = (role: string) =>
    `echo '<r><clone id="vm1-clone"><resource id="vm1" resource_agent="ocf:kemari:vm" role="Stopped" target_role="${role}"/></clone></r>'`;
  const env = { PATH: '', KEMARI_SYSTEM_PATH: host.env['PATH'] ?? '' };
  const jobs = [`backup vm1 ${host.folder}/backup --if-primary`, 'verify vm1 --if-primary'];
  for (const [script, expected, message] of [
    ['exit 102', 0, 'warning: skipped vm1, because this node does not run it and cannot query the cluster'],
    [printVm('Stopped'), 0, 'warning: skipped vm1, because it is disabled'],
    [printVm('Started'), 1, 'kemari: vm1 is enabled, but no node runs its guest'],
  ] as const) {
    await mockStatus(script);
    for (const job of jobs) {
      const { code, stderr } = await host.run(job, env);
      expect([code, stderr]).toEqual([expected, expect.stringContaining(message)]);
    }
  }
  await host.setAttribute('kemari-vm1-disk', 'n2', '2:n2:solo:primary');
  for (const job of jobs) expect(await host.run(job, env)).toMatchObject({ code: 0, stdout: '', stderr: '' });
  expect(await host.run('verify vm9 --if-primary', env)).toMatchObject({
    code: 1,
    reason: expect.stringContaining('no VM vm9') as string,
  });
});

test('backup --all refuses wrong arguments, and is silent about a disabled VM', async () => {
  const host = await Host.create();
  const all = `backup --all ${host.folder}/backup`;
  const mock = (tool: string, script: string) =>
    writeFile(join(host.folder, 'bin', tool), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  await mock('crm_mon', 'exit 102');
  for (const [line, message] of [
    [`${all} --keep 0`, 'invalid --keep "0"'],
    [`${all} --keep 2w`, 'invalid --keep "2w"'],
    [`${all} vm1`, '--all takes one directory'],
    [`${all} --if-primary`, '--all takes one directory'],
    [`backup vm1 ${host.folder}/backup --keep 7`, '--keep needs --all'],
    ['backup vm1', 'give a resource and a directory'],
    [all, 'failed to list the VMs'],
  ] as const)
    expect(await host.run(line), line).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(message) as string,
    });
  await mock(
    'crm_mon',
    `echo '<r><resource id="vm1" resource_agent="ocf:kemari:vm" role="Stopped" target_role="Stopped"/></r>'`,
  );
  expect(await host.run(`${all} --keep 7`)).toMatchObject({ code: 0, stdout: '', stderr: '' });
});

test('a backup on or below an unmounted entry of fstab is refused', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  const image = join(host.folder, 'vdb.img');
  await writeFile(image, Buffer.alloc(4096));
  await host.writeDomain({
    devices: `<disk type='file'><source file='${image}'/><target dev='vdb'/><readonly/></disk>`,
  });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await host.awaitState('protected', 2);
  await host.setCib('protected', (cib) => cib.replace('/etc/kemari/vm1.xml', host.config));
  const point = join(host.folder, 'backup');
  const env = { LIBMOUNT_FSTAB: join(host.folder, 'fstab') };
  await mkdir(point);
  await writeFile(env.LIBMOUNT_FSTAB, `/dev/none ${point} ext4 noauto 0 0\n`);
  for (const directory of [point, `${point}/vm1/today`])
    expect(await host.run(`backup vm1 ${directory} --if-primary`, env)).toMatchObject({
      code: 1,
      reason: expect.stringContaining(`${point} holds ${directory}, but is not mounted`) as string,
    });
  // The mock engine serves no disks, so the backup ends at its next step.
  expect((await host.run(`backup vm1 ${point}-2`, env)).reason).toContain('does not serve its disks');
});

test('a user without permission gets a message, and no value', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await eventually('the engine', async () =>
    (await host.run('metrics')).stdout.includes('kemari_engine_up{vm="vm1"} 1'),
  );
  // The checkout and Node.js may be in root's home directory.
  const copy = join(host.folder, 'public');
  await cp(dirname(inject('kemari')), copy, { recursive: true });
  await copyFile(process.execPath, join(copy, 'node'));
  for (const path of [host.folder, copy]) await chmod(path, 0o755);
  const asNobody = (...words: string[]) =>
    execa(join(copy, 'node'), [join(copy, 'kemari.cjs'), ...words], {
      ...{ uid: 65534, gid: 65534, cwd: '/' },
      ...{ env: host.env, extendEnv: false, reject: false },
    });
  const mockStatus = (script: string) =>
    writeFile(join(host.folder, 'bin', 'crm_mon'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });

  await mockStatus('echo "<pacemaker-result/>"');
  const metrics = await asNobody('metrics');
  expect(metrics.stdout).toContain('kemari_cluster_up 1');
  expect(metrics.stdout).not.toContain('kemari_engine_up{');
  expect(metrics.stderr).toContain('run kemari metrics as root');
  const status = await asNobody('status');
  expect([status.exitCode, status.stdout]).toEqual([4, expect.stringContaining('only root may see')]);
  const json = await asNobody('status', 'vm1', '--json');
  const unknown = { resource: 'vm1', denied: true, phase: null, failure: null, hazards: [] };
  expect(JSON.parse(json.stdout)).toMatchObject(unknown);
  expect(json.stderr).toContain('run kemari status as root');

  await mockStatus('exit 102');
  expect(JSON.parse((await asNobody('status', 'vm1', '--json')).stdout)).toMatchObject({
    ...unknown,
    protection: { state: 'unknown', next_step: expect.stringContaining('as root') as string },
  });
  for (const [exitCode, ...words] of [
    [0, 'metrics'],
    [4, 'status'],
    [1, 'status', '--wait'],
  ] as const)
    expect(await asNobody(...words)).toMatchObject({
      exitCode,
      stdout: '',
      stderr: expect.stringContaining('may not query Pacemaker') as string,
    });
});
