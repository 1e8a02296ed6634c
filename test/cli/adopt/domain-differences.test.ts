import { expect, test } from 'vitest';
import { describeLiveOnly, findChanges } from '../../../src/cli/adopt/domain-differences.js';
import { parseXml } from '../../../src/common/xml.js';
import { XML } from './reports.js';

const add = (device: string) => XML.replace('</devices>', `${device}</devices>`);
const display = (password: string) => add(`<graphics type='vnc' passwd='${password}'/>`);

test.each([
  [XML, XML.replace("arch='x86_64' machine='pc-i440fx-7.2'", "machine='pc-i440fx-7.2' arch='x86_64'"), []],
  [XML.replace('>256<', '>384<'), XML, ["memory changes from unit='MiB' 384 to unit='MiB' 256"]],
  [
    XML,
    XML.replace('br0', 'virbr0'),
    ["interface 52:54:00:6b:00:01: source changes from bridge='br0' to bridge='virbr0'"],
  ],
  [add('<rng/><rng/>'), add("<rng/><hostdev type='pci'/>"), ['rng #2 is removed', 'hostdev pci is added']],
  [
    display('new'),
    display('old'),
    ["graphics vnc changes from passwd='(hidden)' type='vnc' to passwd='(hidden)' type='vnc'"],
  ],
])('the changes between two definitions are named (%#)', (before, after, changes) => {
  expect(findChanges(parseXml(before), parseXml(after)).map(({ text }) => text)).toEqual(changes);
});

test.each([
  [XML.replace("<source file='/images/vm1.img'", "<alias name='disk0'/>$& index='1'"), []],
  [XML.replace("<console type='pty'", "$& tty='/dev/pts/3'"), []],
  [add("<disk><source file='/hot.img'/><target dev='vdb'/></disk>"), ['disk vdb (/hot.img)']],
  [XML.replace('vm1.img', 'snapshot.img'), ['disk vda (/images/snapshot.img)']],
  [add("<interface><mac address='52:54:00:00:00:02'/></interface>"), ['interface 52:54:00:00:00:02']],
  [XML.replace("placement='static'>1", "current='2'>4"), ['2 vCPUs']],
])('what only the running guest has is named (%#)', (live, lost) => {
  expect(describeLiveOnly(parseXml(live), parseXml(XML))).toEqual(lost);
});
