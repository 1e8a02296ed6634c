import { expect, test } from 'vitest';
import { readIptables } from '../../src/host/forwarding/iptables.js';
import { readNftables } from '../../src/host/forwarding/nftables.js';
import { dropsOf } from '../../src/host/forwarding/rules.js';

test.for([
  [['established', 'related'], 'all'],
  [['established', 'related', 'untracked'], 'default'],
  [['new', 'untracked'], 'none'],
] as const)('a drop policy after a rule that accepts %j drops: %s', ([states, expected]) => {
  const rule = `-A FORWARD -m conntrack --ctstate ${states.join(',').toUpperCase()} -j ACCEPT`;
  const saved = `*filter\n:FORWARD DROP [0:0]\n${rule}\nCOMMIT\n`;
  expect(readIptables(saved, 'iptables', 'br0').map(dropsOf)).toEqual([expected]);

  const place = { family: 'inet', table: 't' };
  const match = { op: 'in', left: { ct: { key: 'state' } }, right: states };
  const nftables = [
    { chain: { ...place, name: 'forward', type: 'filter', hook: 'forward', prio: 0, policy: 'drop' } },
    { rule: { ...place, chain: 'forward', expr: [{ match }, { accept: null }] } },
  ];
  expect(readNftables(JSON.stringify({ nftables }), 'br0').map(dropsOf)).toEqual([expected]);
});
