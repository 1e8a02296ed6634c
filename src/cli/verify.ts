// `kemari verify`, and its counterpart on the other node.
import { once } from 'node:events';
import { connect } from 'node:net';
import { AgentError, messageOf } from '../common/error.js';
import { formatBytes } from '../common/format-bytes.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { diskSocketOf } from '../disks/running-vm.js';
import { verify, type Verified } from '../disks/verify.js';
import { leavesToPrimary, type JobArguments } from './if-primary.js';
import { withProgress } from './progress.js';
import { parseRate } from './rate-option.js';
import { parseRemoteShell } from './rsh-option.js';
import { clearMismatches, verifyMemory } from './verify-memory.js';

export interface VerifyArguments extends JobArguments {
  readonly rate: readonly string[];
  readonly rsh: readonly string[];
  readonly memory: boolean;
  readonly clear: boolean;
}

const DIFFERENT = 2;
const LISTED_MAX = 5;

export async function verifyCommand(given: VerifyArguments, env: Environment): Promise<number> {
  if (given.memory && given.clear)
    throw new AgentError('refused', '--memory and --clear exclude each other: give one of them');
  if (given.if_primary) requireRoot('verify');
  if (await leavesToPrimary(given, env)) return 0;
  if (given.memory) return (await verifyMemory(given, env)) ? 0 : DIFFERENT;
  if (given.clear) return await clearMismatches(given, env).then(() => 0);
  const bytes_per_s = parseRate(given.rate);
  const rsh = parseRemoteShell(given.rsh);
  requireRoot('verify');
  const vm = await readConfiguredVm(given.resource, env);
  const verified = await withProgress((report, signal) => verify(vm, { bytes_per_s, rsh, signal }, report));
  const [{ resource }, { node }, { peer, disks }] = [vm.paths, vm, verified];
  const equal = disks.every(({ differing_bytes }) => differing_bytes === 0);
  const verdict = equal
    ? `The copies on ${node} and ${peer} are equal.`
    : `The copies on ${node} and ${peer} differ. Back up the guest, then discard the damaged copy with kemari invalidate.`;
  const text = [...disks.flatMap(describe), verdict].join('\n');
  writeAll(1, `${given.json ? JSON.stringify({ resource, node, peer, equal, disks }) : text}\n`);
  return equal ? 0 : DIFFERENT;
}

function describe({
  name,
  bytes,
  differing_bytes,
  differences,
  busy_bytes,
}: Verified['disks'][number]): string[] {
  const result = differing_bytes === 0 ? 'no differences' : `${formatBytes(differing_bytes)} differ`;
  const busy =
    busy_bytes === 0 ? '' : `, ${formatBytes(busy_bytes)} skipped because the guest keeps rewriting them`;
  return [
    `${name}: ${formatBytes(bytes)} compared, ${result}${busy}`,
    ...differences.slice(0, LISTED_MAX).map((one) => `  offset ${one.offset}: ${formatBytes(one.bytes)}`),
    ...(differences.length > LISTED_MAX ? ['  … (--json lists more)'] : []),
  ];
}

/** `kemari relay-digests`: connects standard input and output to the local engine's disks.sock. */
export async function relayDigests(resource: string, env: Environment): Promise<number> {
  requireRoot('relay-digests');
  const socket = connect({ path: await diskSocketOf(pathsOf(resource, env)) });
  process.stdin.pipe(socket);
  socket.setEncoding('utf8').on('data', (text: string) => {
    writeAll(1, text);
  });
  await once(socket, 'close').catch((error: unknown) => {
    throw new AgentError('not-running', `lost the connection to the engine: ${messageOf(error)}`);
  });
  return 0;
}
