import { expect, test } from 'vitest';
import { attributesOfNodes, parseCib } from '../../src/pacemaker/cib.js';

const nodes = `<nodes>
  <node id="1" uname="n1">
    <instance_attributes id="nodes-1">
      <nvpair id="nodes-1-standby" name="standby" value="off"/>
      <nvpair id="nodes-1-a" name="kemari-sync-address" value="10.0.0.1"/>
    </instance_attributes>
  </node>
  <node id="2" uname="n2"/>
  <node id="3" uname="n3" type="member">
    <instance_attributes id="nodes-3"><nvpair id="nodes-3-a" name="kemari-sync-address" value="10.0.0.3:1"/></instance_attributes>
  </node>
</nodes>
`;

test('the permanent attribute of each node that has it', () => {
  expect([...attributesOfNodes(parseCib(nodes), 'kemari-sync-address')]).toEqual([
    ['n1', '10.0.0.1'],
    ['n3', '10.0.0.3:1'],
  ]);
});

test.each([
  ['U+FFFD', '<a description="\uFFFD"/><!-- \uFFFD -->'],
  ['control characters and noncharacters', '<a b="\u0001\u001b&#1;\u007f\u0085\u2028\uFFFF">\u0001</a>'],
  ['unescaped signs after an umlaut', '<a b="Müller &x; <Söhne> & Co"/>'],
  ['undeclared prefixes', '<a:b c:d="1" xml:lang="en"/>'],
  ['a processing instruction and CDATA', '<?a b?><![CDATA[<]]>'],
  ['deeply nested rules', '<rule>'.repeat(250) + '</rule>'.repeat(250)],
])('the output of a cluster tool may contain %s', (_, content) => {
  const root = parseCib(nodes.replace('<nodes>', `<nodes>${content}`));
  expect(attributesOfNodes(root, 'kemari-sync-address').size).toBe(2);
});

test('malformed XML is reported with the name of the tool', () => {
  expect(() => parseCib('Call cib_query failed')).toThrow('failed to parse the XML output of cibadmin');
  expect(() => parseCib(nodes.slice(0, -10))).toThrow('failed to parse the XML output of cibadmin');
});
