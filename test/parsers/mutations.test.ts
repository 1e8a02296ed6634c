// Mutation tests for the agent's parsers. Each parser must accept the input or throw an AgentError. To reproduce a
// failure, set KEMARI_TEST_SEED to the printed seed. `npm run fuzz` sets the total run time (KEMARI_TEST_SECONDS) and a
// directory for failing inputs (KEMARI_TEST_FOUND).
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { AgentError } from '../../src/common/error.js';
import { limits } from '../../src/common/limits.js';
import { lineSplitter } from '../../src/common/line-channel.js';
import { parseLine } from '../../src/common/message.js';
import { pathsOf, type ResourcePaths } from '../../src/common/paths.js';
import { readCorosync } from '../../src/doctor/corosync.js';
import { examine } from '../../src/doctor/examine.js';
import { readSettings } from '../../src/doctor/settings.js';
import { engineSpec } from '../../src/config/engine-spec.js';
import { engineExitError, readExitReason } from '../../src/engine/exit-reason.js';
import { engineEvent, engineRequest, replyEnvelope, statusReply } from '../../src/engine/messages.js';
import { attributesOfNodes, parseCib } from '../../src/pacemaker/cib.js';
import { readClusterStatus } from '../../src/pacemaker/cluster-status.js';
import { parameterList, readParameters } from '../../src/pacemaker/parameters.js';
import { readAttributes, readNodeName } from '../../src/pacemaker/tools.js';
import { parseNodeState } from '../../src/state/attribute.js';
import { DurableStore, initialState } from '../../src/state/durable-state.js';
import { readLaunch, type Launch } from '../../src/state/launch.js';
import { readProcessRecord } from '../../src/state/process-record.js';
import { parseWitnessReport } from '../../src/state/witness-attribute.js';
import { supervisorRequest } from '../../src/supervisor/client/protocol.js';
import { mutate, random } from '../fixtures/mutate.js';
import { sampleRequests, serveMutant } from '../libvirt/fuzz-target.js';
import { answerMutant, authenticateMutant, sampleDatagrams, sampleMessages } from '../witness/fuzz-target.js';
import { readDomain } from '../fixtures/read-domain.js';

const seed = Number(process.env['KEMARI_TEST_SEED'] ?? Date.now() % 1_000_000);
const mutants = 400;
const seconds = Number(process.env['KEMARI_TEST_SECONDS'] ?? 0);
const found = process.env['KEMARI_TEST_FOUND'];
let parsers = 0;
let rounds = 0;

let folder: string;
let paths: ResourcePaths;
beforeAll(async () => {
  folder = await mkdtemp('/tmp/kemari-mutations-');
  paths = {
    ...pathsOf('vm1', {}),
    state: join(folder, 'state.json'),
    processes: join(folder, 'processes.json'),
  };
});
afterAll(async () => {
  await rm(folder, { recursive: true });
  // Read by `npm run fuzz`.
  if (seconds > 0) console.log(`seed ${seed}: ${rounds} mutants`);
});

/** Defines a parser test. All parsers share the time budget equally. */
function parser(name: string, body: () => Promise<void>): void {
  parsers += 1;
  test(name, { timeout: 60_000 + seconds * 1000 }, body);
}

/** Calls `read` with mutants of the samples; what it throws must be an AgentError. */
async function fuzz(samples: readonly string[], read: (mutant: string) => unknown): Promise<void> {
  const below = random(seed);
  const until = performance.now() + (seconds * 1000) / parsers;
  for (let round = 0; seconds > 0 ? performance.now() < until : round < mutants; round++) {
    const mutant = mutate(samples[below(samples.length)] ?? '', below);
    rounds += 1;
    try {
      await read(mutant);
    } catch (error) {
      if (error instanceof AgentError && error.message.length < 4096) continue;
      if (found !== undefined) await writeFile(join(found, `agent-${seed}-${round}`), mutant);
      throw new Error(`seed ${seed}, round ${round}: ${JSON.stringify(mutant.slice(0, 400))}`, {
        cause: error,
      });
    }
  }
}

/** The golden samples of the agent-engine contract, one JSON line each. */
async function golden(name: string): Promise<string[]> {
  const text = await readFile(new URL(`../contract/${name}`, import.meta.url), 'utf8');
  const value = JSON.parse(text) as unknown;
  return (Array.isArray(value) ? value : [value]).map((sample) => JSON.stringify(sample));
}

parser('control messages', async () => {
  const samples = [
    ...(await golden('control/requests.json')),
    ...(await golden('control/replies.json')),
    ...(await golden('control/events.json')),
    '{"v":1,"id":3,"command":"promote","timeout_ms":60000}',
  ];
  const schemas = [engineRequest, engineEvent, replyEnvelope, supervisorRequest];
  await fuzz(samples, (mutant) => {
    const message = parseLine(mutant);
    if (message === undefined) return;
    for (const schema of schemas) v.safeParse(schema, message);
    v.safeParse(statusReply, message['ok']);
  });
});

parser('the requests of a libvirt client', async () => {
  await fuzz(sampleRequests(), serveMutant);
});

parser('the authentication of a witness datagram', async () => {
  await fuzz(sampleDatagrams, authenticateMutant);
});

parser('the messages of the witness protocol', async () => {
  await fuzz(sampleMessages, answerMutant);
});

parser('the witness attribute', async () => {
  const arming = { ticket: '0'.repeat(32), generation: 3, stage: 'armed', host: 'n3', peer: 'n2' };
  const report = { armed: true, host: 'n3', reason: null, failover_waits: null, arming };
  await fuzz([JSON.stringify(report)], parseWitnessReport);
});

parser('domain XML', async () => {
  const sample = await readFile(new URL('../../ocf/examples/vm1.xml', import.meta.url), 'utf8');
  const words = ['-device', 'usb-tablet,bus=usb.0', '-fw_cfg', 'name=opt/a,string=b,,c', '-rtc', 'base=utc'];
  const further = `<q:commandline xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'>
${words.map((word) => `<q:arg value='${word}'/>`).join('\n')}\n</q:commandline></domain>`;
  const samples = [sample, sample.replace('</domain>', further)];
  await fuzz(samples, (mutant) => readDomain(mutant, 'vm1.xml', { qemu_commandline: true }));
});

parser('the parameters of the agent', async () => {
  const names = parameterList.map(([name]) => name);
  const samples = parameterList.map(([, { fallback }]) => fallback);
  const below = random(seed);
  await fuzz([...samples, '/etc/kemari/vm1.xml', 'n1:10.0.0.1:7901;n2:[fd00::1]:7900'], (mutant) =>
    readParameters({
      OCF_RESKEY_config: '/etc/kemari/vm1.xml',
      [`OCF_RESKEY_${names[below(names.length)] ?? ''}`]: mutant,
    }),
  );
});

parser("the nodes' attributes in the CIB", async () => {
  const sample = `<nodes><node id="1" uname="n1"><instance_attributes id="nodes-1">
    <nvpair id="nodes-1-a" name="kemari-sync-address" value="10.0.0.1"/></instance_attributes></node></nodes>`;
  await fuzz([sample], (mutant) => attributesOfNodes(parseCib(mutant), 'kemari-sync-address'));
});

parser('cluster tool output read by doctor', async () => {
  const cib = await readFile(new URL('../fixtures/cib/protected.xml', import.meta.url), 'utf8');
  const corosync = 'quorum.two_node (u8) = 1\nnodelist.node.0.ring0_addr (str) = 10.77.0.1\n';
  const records = new Map<string, never>();
  await fuzz([cib, corosync], (mutant) => {
    const seen = {
      corosync: readCorosync(mutant),
      fencers: new Map<string, never>(),
      records,
      sync: new Set(''),
      default_links: new Map<string, never>(),
      protection: new Map<string, never>(),
    };
    const document = parseCib(mutant.startsWith('<') ? mutant : cib);
    examine({ ...seen, settings: readSettings(document), status: readClusterStatus(document) });
  });
});

test('error messages truncate long input', async () => {
  const long = 'x'.repeat(50_000);
  const file = join(folder, 'long.json');
  const sample = await readFile(new URL('../../ocf/examples/vm1.xml', import.meta.url), 'utf8');
  for (const wrong of [
    sample.replaceAll('vcpu', long),
    sample.replace('pc-i440fx-7.2', long),
    sample.replace("type='kvm'", `type='${long}'`),
    sample.replace("type='kvm'", `type='kvm' ${long}='1'`),
    sample.replace('<acpi/>', long),
  ]) {
    expect(() => readDomain(wrong, 'vm1.xml')).toThrow(AgentError);
    expect(() => readDomain(wrong, 'vm1.xml')).toThrow(/^.{1,1000}$/s);
  }
  await writeFile(paths.state, JSON.stringify({ ...initialState(long), [long]: 1 }));
  await writeFile(file, JSON.stringify({ [long]: 1 }));
  for (const load of [() => new DurableStore(paths).load(), () => readLaunch(file)]) {
    const refused = await load().catch((error: unknown) => error as AgentError);
    expect(refused).toBeInstanceOf(AgentError);
    expect((refused as AgentError).message.length).toBeLessThan(1000);
  }
});

parser('the specification of an engine', async () => {
  const samples = [...(await golden('spec/engine.json')), ...(await golden('spec/disks.json'))];
  await fuzz(samples, (mutant) => {
    const message = parseLine(mutant);
    if (message !== undefined) v.safeParse(engineSpec, message);
  });
});

parser('state.json is loaded unchanged or rejected', async () => {
  const sample = JSON.stringify(initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'));
  await fuzz([sample], async (mutant) => {
    await writeFile(paths.state, mutant);
    const state = await new DurableStore(paths).load();
    // Compare with the file, because writing it replaces lone surrogates.
    expect(state).toEqual(JSON.parse(await readFile(paths.state, 'utf8')));
  });
});

parser('a corrupt processes.json does not block stop', async () => {
  const identity = { pid: 4242, start_time: 17 };
  const sample = JSON.stringify({ supervisor: identity, engine: identity, qemu: identity, promoted: true });
  await fuzz([sample], async (mutant) => {
    await writeFile(paths.processes, mutant);
    const { qemu } = await readProcessRecord(paths);
    expect(qemu === undefined || qemu.pid >= 1).toBe(true);
  });
});

parser('the node state attribute', async () => {
  await fuzz(['12:n1:protected:primary', '0:-:blank:secondary'], (mutant) => {
    const word = parseNodeState(mutant);
    expect(word === undefined || Number.isSafeInteger(word.generation)).toBe(true);
  });
});

parser('launch.json is loaded unchanged or rejected', async () => {
  const file = join(folder, 'launch.json');
  /** Defaults for fields that older versions omit. */
  const defaults = {
    allow_unfenced: false,
    boot_elsewhere: false,
    copies: 'none' as const,
    shared_disks: [],
  };
  const launch: Launch = {
    version: 1,
    resource: 'vm1',
    node: 'n1',
    peers: ['n2', 'n3'],
    vm_uuid: '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f',
    log_level: 'info',
    ...defaults,
  };
  await fuzz([JSON.stringify(launch)], async (mutant) => {
    await writeFile(file, mutant);
    const read = await readLaunch(file);
    const stored = JSON.parse(await readFile(file, 'utf8')) as object;
    expect(read).toEqual({ ...defaults, ...stored });
  });
});

parser('the exit reason in an engine log', async () => {
  const log = join(folder, 'vm1.engine.log');
  const words = { level: 'ERROR', message: 'the guest is lost', code: 'guest-lost' };
  const lines = [{ ...words, level: 'INFO' }, words, { level: 'ERROR', message: 'é', code: 'port-taken' }];
  const sample = lines.map((line) => `${JSON.stringify(line)}\nqemu: a line of its own\n`).join('');
  const below = random(seed);
  await fuzz([sample], async (mutant) => {
    await writeFile(log, mutant);
    const parsed = readExitReason(log, below(sample.length * 2));
    if (parsed !== undefined) {
      expect(typeof parsed.message).toBe('string');
      expect(['string', 'undefined']).toContain(typeof parsed.code);
    }
    const end = engineExitError({ exitCode: 3 }, parsed);
    expect(end.code).toBe(parsed?.code === 'port-taken' ? 'engine-failed' : 'missing-requirement');
  });
});

parser('the node name contains no control characters', async () => {
  await fuzz(['n1\n', 'host-1.example.net\n'], (mutant) => {
    expect(readNodeName(mutant)).toMatch(/^[^\p{Cc}]+$/u);
  });
});

parser('attrd output yields no empty node name or value', async () => {
  const samples = [
    '<pacemaker-result api-version="2.25"><attribute name="master-vm1" value="100" host="n1"/><attribute name="master-vm1" value="12:n1:protected:primary" host="n2"/></pacemaker-result>',
    '<pacemaker-result api-version="2.25"><attribute name="master-vm1" value="" host="n2"/><status code="0" message="OK"/></pacemaker-result>',
  ];
  await fuzz(samples, (mutant) => {
    for (const parsed of readAttributes(parseCib(mutant, 'attrd_updater'))) expect(parsed).not.toContain('');
  });
});

test('line splitting ignores chunk boundaries and enforces the length limit', () => {
  const below = random(seed);
  const lines = Array.from({ length: 60 }, (_, index) => 'x'.repeat(1 + below(300)) + String(index));
  const text = Buffer.from(lines.map((line) => `${line}\n`).join(''));
  for (let round = 0; round < 50; round++) {
    const found: string[] = [];
    const take = lineSplitter(
      (line) => found.push(line),
      () => expect.unreachable(),
    );
    for (let from = 0; from < text.length;) {
      const to = from + 1 + below(2000);
      take(text.subarray(from, to));
      from = to;
    }
    expect(found, `seed ${seed}`).toEqual(lines);
  }
  let refused = 0;
  const take = lineSplitter(
    () => expect.unreachable(),
    () => (refused += 1),
  );
  for (let sent = 0; sent <= limits.line_bytes; sent += 4096) take(Buffer.alloc(4096, 'x'));
  expect(refused).toBe(1);
});
