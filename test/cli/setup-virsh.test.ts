import { expect, test } from 'vitest';
import { withAlias } from '../../src/cli/setup-virsh.js';

const ENTRY = '"kemari=qemu+ext:///system?command=/usr/lib/kemari/libvirt-server",';

test.each([
  ['', `uri_aliases = [\n  ${ENTRY}\n]\n`],
  ['#uri_aliases = [\n#]', `#uri_aliases = [\n#]\nuri_aliases = [\n  ${ENTRY}\n]\n`],
  [
    'uri_aliases = [ # "kemari=old" ]\n "a=qemu://[::1]/$&"\n]\nx = 1\n',
    `uri_aliases = [\n  ${ENTRY} # "kemari=old" ]\n "a=qemu://[::1]/$&"\n]\nx = 1\n`,
  ],
])('the alias is added once to %j', (before, after) => {
  expect(withAlias(before)).toBe(after);
  expect(withAlias(after)).toBe(after);
});

test.each(['uri_aliases = ["kemari=qemu:///system"]', 'uri_aliases = ['])('%s is left alone', (before) => {
  expect(() => withAlias(before)).toThrow('try again');
});
