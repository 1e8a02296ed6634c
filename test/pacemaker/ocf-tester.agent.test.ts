import { chmod, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { expect, inject } from 'vitest';
import { Host } from '../fixtures/host.js';
import { writeCatalog } from '../fixtures/own-dtd.js';
import { testWith } from '../fixtures/prerequisites.js';

testWith('root', '/usr/sbin/ocf-tester')(
  'the agent passes ocf-tester',
  async () => {
    const host = await Host.create({ demoted: 'parked' });
    await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
    const agent = join(host.folder, 'vm');
    await writeFile(agent, `#!/bin/sh\nexec ${process.execPath} ${inject('kemari')} "$@"\n`);
    const catalog = join(host.folder, 'catalog.xml');
    await writeCatalog(catalog);
    // It asks for the metadata as an unprivileged user.
    for (const path of [host.folder, agent, dirname(inject('kemari'))]) await chmod(path, 0o755);
    const { PATH, ...env } = host.env;
    const tested = await execa('ocf-tester', ['-v', '-n', 'vm1', '-o', `config=${host.config}`, agent], {
      env: { ...env, PATH: `${PATH ?? ''}:/usr/sbin`, XML_CATALOG_FILES: catalog },
      extendEnv: false,
      reject: false,
      all: true,
    });
    expect(tested.all).toContain('passed all tests');
    // ocf-tester runs dozens of actions, and each can take seconds on a busy host.
  },
  600_000,
);
