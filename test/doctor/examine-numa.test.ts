import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { examineNuma, type NumaVm } from '../../src/doctor/examine-numa.js';
import { readNumaNodes, type NumaNode } from '../../src/host/numa.js';
import { least } from '../domain/domains.js';
import { readDomain } from '../fixtures/read-domain.js';

const NODES: readonly NumaNode[] = [
  { id: 0, cpus: [0, 1, 4, 5], memory_mib: 8192 },
  { id: 1, cpus: [2, 3, 6, 7], memory_mib: 8192 },
];

function domain(gib: number, vcpu: string, elements = ''): string {
  return least
    .replace(/<memory[^]*?<\/memory>/, `<memory unit='GiB'>${gib}</memory>`)
    .replace(/<vcpu>.*?<\/vcpu>/, `${vcpu}${elements}`);
}

function vmOf(xml: string, id = 'vm1'): NumaVm {
  return { ...readDomain(xml, id), id, config: `/etc/kemari/${id}.xml` };
}

/** Edits the domain XML as the remedy says. */
function follow(xml: string, remedy: string): string {
  const numatune = /<numatune>.*<\/numatune>/.exec(remedy)?.[0];
  const attributes = /the attributes (.*'),/.exec(remedy)?.[1];
  const tuned = numatune
    ? xml.replace(/<numatune>.*<\/numatune>/, '').replace('</vcpu>', `</vcpu>${numatune}`)
    : xml;
  return attributes ? tuned.replace(/<vcpu\b[^>]*>/, `<vcpu ${attributes}>`) : tuned;
}

test.each([
  ['no setting', domain(4, '<vcpu>2</vcpu>'), 'preferred', [0], [0, 1, 4, 5]],
  [
    'automatic placement',
    domain(4, "<vcpu placement='auto'>2</vcpu>", "<numatune><memory placement='auto'/></numatune>"),
    'preferred',
    [0],
    [0, 1, 4, 5],
  ],
  ['only pins', domain(4, "<vcpu cpuset='6-7'>2</vcpu>"), 'preferred', [1], [6, 7]],
  [
    'only <numatune>',
    domain(4, '<vcpu>2</vcpu>', "<numatune><memory nodeset='1'/></numatune>"),
    'strict',
    [1],
    [2, 3, 6, 7],
  ],
  ['more RAM than a node', domain(12, '<vcpu>2</vcpu>'), 'interleave', [0, 1], undefined],
  ['more vCPUs than a node', domain(4, '<vcpu>6</vcpu>'), 'interleave', [0, 1], undefined],
])('the advice for a domain with %s places the guest, and ends the note', (_, xml, mode, nodes, cpus) => {
  const findings = examineNuma('n1', NODES, [vmOf(xml)]);
  expect(findings).toMatchObject([{ about: 'NUMA placement of vm1 on n1', verdict: 'good', note: true }]);
  const edited = vmOf(follow(xml, findings[0]?.remedy ?? ''));
  expect(edited.host_tuning?.numa).toEqual({ mode, nodes });
  expect(edited.host_tuning?.vcpus.map((vcpu) => vcpu.cpus)).toEqual(Array(edited.vcpus).fill(cpus));
  expect(examineNuma('n1', NODES, [edited])).toEqual([]);
});

test('the advice spreads the VMs, and counts those that are placed', () => {
  const placed = domain(3, "<vcpu cpuset='0'>1</vcpu>", "<numatune><memory nodeset='0'/></numatune>");
  const vms = [vmOf(domain(2, '<vcpu>1</vcpu>'), 'small'), vmOf(domain(6, '<vcpu>1</vcpu>'), 'large')];
  expect(examineNuma('n1', NODES, [...vms, vmOf(placed)]).map(({ remedy }) => remedy)).toEqual([
    expect.stringMatching(/large\.xml .* nodeset='1'.* cpuset='2-3,6-7'/),
    expect.stringMatching(/small\.xml .* nodeset='0'.* cpuset='0-1,4-5'/),
  ]);
});

test('a host with one node gets no advice', () => {
  expect(examineNuma('n1', NODES.slice(1), [vmOf(least)])).toEqual([]);
});

test('only the nodes with CPUs and memory count', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-numa-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  expect(await readNumaNodes(folder)).toEqual([]);
  await writeFile(join(folder, 'has_memory'), '0-2\n');
  for (const [id, cpus] of ['0-1,4-5', '2-3,6-7', '', '8-9'].entries()) {
    await mkdir(join(folder, `node${id}`));
    await writeFile(join(folder, `node${id}/cpulist`), `${cpus}\n`);
    await writeFile(join(folder, `node${id}/meminfo`), `Node ${id} MemTotal:        8388608 kB\n`);
  }
  expect(await readNumaNodes(folder)).toEqual(NODES);
});
