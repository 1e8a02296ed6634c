// Descriptions that are not XML, or more than that.
import { describe, expect, test } from 'vitest';
import { FILE, least, refusalOf, usual } from './domains.js';
import { readDomain } from '../fixtures/read-domain.js';

describe('what is not XML, or more than XML', () => {
  test.each([
    ['', 'missing root element'],
    ['<domain', 'vm1.xml:1'],
    ['<domain>\n<name>\n</domain>', 'vm1.xml:2: not a libvirt domain'],
    ['<a/>', '<a> is not a libvirt <domain>'],
    ['{"uuid": 1}', 'not a libvirt domain'],
    ['<!DOCTYPE domain [<!ENTITY a "b">]><domain/>', 'it has a document type'],
    [
      '<?xml version="1.0"?>\n<!-- a -->\n<!DOCTYPE domain>\n<domain/>',
      'vm1.xml:3: not a libvirt domain (it has a document type (<!DOCTYPE …>)): remove it',
    ],
    [
      '<?xml version="1.0"?>\n<?boot fast?>\n<domain/>',
      'vm1.xml:2: not a libvirt domain (it has a processing instruction (<?boot …?>)): remove it',
    ],
    ['<domain>\n\n<name><?x?></name></domain>', 'vm1.xml:3: not a libvirt domain (it has a proc'],
    ['<domain/>\n<?x?>', 'vm1.xml:2: not a libvirt domain (it has a processing instruction (<?x'],
    ['<a>\u001b[2J</b>', 'not a libvirt domain'],
    ['<!DOCTYPE domain SYSTEM "file:///etc/shadow"><domain/>', 'it has a document type'],
    ['<domain>&a;</domain>', 'entity not found'],
    ['<domain a="1" a="2"/>', 'redefined'],
    [`${'<a>'.repeat(30)}${'</a>'.repeat(30)}`, 'more than 24 levels of nested elements'],
    ['\0', 'is not text'],
  ])('%s', (text, expected) => {
    expect(refusalOf(text)).toContain(expected);
  });

  test('a byte order mark is ignored and does not shift line numbers', () => {
    expect(readDomain(`\uFEFF${usual}`, FILE)).toEqual(readDomain(usual, FILE));
    expect(refusalOf(`\uFEFF${least.replace('<acpi/>', '<acpi/><gadget/>')}`)).toContain(
      'vm1.xml:11: refused, run kemari check-config: <gadget>',
    );
  });

  test('an error is one line of printable text', () => {
    for (const wrong of [
      '<domain>\u001b]0;x\u0007</name></domain>',
      least.replace('<vcpu>1', '<vcpu>\u009b2J\nten'),
      least.replace("bridge='br0'", "bridge='a&#10;b&#x202e;'"),
      least.replace('<acpi/>', "<acpi a='&#10;&#27;'/>"),
    ])
      expect(refusalOf(wrong)).toMatch(/^[^\p{Cc}\p{Cf}]*$/u);
  });

  test('elements are matched by namespace, not by prefix', () => {
    const inside = (uri: string): string =>
      refusalOf(least.replace('</domain>', `<qemu:commandline xmlns:qemu='${uri}'/></domain>`));
    expect(inside('http://evil')).toContain('<{http://evil}commandline> is not supported');
    expect(inside('http://libvirt.org/schemas/domain/qemu/1.0')).toContain('<qemu:commandline> is not supp');
  });

  test('an entity that was declared is not expanded', () => {
    const bomb = `<!DOCTYPE d [<!ENTITY a "aaaaaaaaaa"><!ENTITY b "&a;&a;&a;&a;&a;&a;&a;&a;">]>`;
    expect(refusalOf(bomb + least.replace('<name>vm1', '<name>&b;'))).not.toContain('aaaa');
  });
});
