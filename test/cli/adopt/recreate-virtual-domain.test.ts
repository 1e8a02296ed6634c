import { expect, test } from 'vitest';
import { recreationCommands } from '../../../src/cli/adopt/recreate-virtual-domain.js';
import { commandLine } from '../../../src/cli/adopt/step.js';

test.each([
  ['/srv/vm1.xml', '/srv/vm1.xml'],
  ["/srv/it's a.xml", String.raw`'/srv/it'\''s a.xml'`],
])('the config file %s is rewritten before the renamed resource is created', (config, word) => {
  const words = ['VirtualDomain', `config=${config}`, 'a=b c', "d=\\'\n"];
  const onlyCommand = { command: commandLine('pcs', 'resource', 'create', 'old', ...words), constraints: [] };
  for (const saved of [onlyCommand, { ...onlyCommand, arguments: words }])
    for (const outdated of [[], ['n2']])
      expect(recreationCommands('web', { name: 'vm1', uuid: '' }, saved, outdated).slice(0, 3)).toEqual([
        `(umask 077; virsh -c qemu:///system dumpxml --inactive --security-info vm1 >${word})`,
        expect.stringContaining(`# Copy ${word} `),
        expect.stringContaining(commandLine('pcs', 'resource', 'create', 'web', ...words)),
      ]);
});
