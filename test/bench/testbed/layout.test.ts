import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';
import { COPIES, SMALL, specOf } from './machine.js';

// native/tests/qemu/kvm_guest.rs reads the JSON file, because it cannot parse domain XML.
test('virt-install.json lists the hardware that the agent derives from virt-install.xml', async () => {
  const listed = JSON.parse(
    readFileSync(join(PROJECT, 'test/bench/layouts/virt-install.json'), 'utf8'),
  ) as object;
  const { machine } = await specOf({
    machine: { ...SMALL, layout: 'virt-install' },
    host: 'n1',
    run: '/run/test',
  });
  expect(machine).toMatchObject(listed);
});

test('a layout keeps the vCPUs and the replicated disk of the guest', async () => {
  const { machine } = await specOf({
    machine: { ...COPIES, vcpus: 2, layout: 'virt-install' },
    host: 'n2',
    run: '/run/test',
  });
  expect(machine).toMatchObject({
    vcpus: 2,
    disks: [
      {
        source: { path: '/run/test/copies-n2.img' },
        marks: '/run/test/copies-n2.marks',
        properties: { bus: 'pci.4' },
      },
    ],
  });
});
