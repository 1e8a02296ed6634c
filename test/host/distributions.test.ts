import { expect, test } from 'vitest';
import { installCommand } from '../../src/host/install-hint.js';
import { videoBios } from '../../src/host/video-bios.js';

const DEBIAN = '/usr/share/seabios/vgabios-stdvga.bin';
const RHEL = '/usr/share/seavgabios/vgabios-stdvga.bin';

test.each([
  [[DEBIAN], DEBIAN, 'apt-get install seabios'],
  [[], DEBIAN, 'apt-get install seabios'],
  [[RHEL, '/etc/redhat-release'], RHEL, 'dnf install seavgabios-bin'],
  [['/etc/redhat-release'], RHEL, 'dnf install seavgabios-bin'],
])('the video BIOS of a host with %j', (files: string[], path, command) => {
  const exists = (file: string) => files.includes(file);
  expect([videoBios(exists), installCommand('video_bios', exists)]).toEqual([path, command]);
});
