// Reads <cputune>, <vcpu cpuset>, <numatune>, <memoryBacking> and dumpCore. A value that cannot be applied gives a notice
// and no refusal, because earlier releases ignored these elements.
import { parseCpuList } from '../../common/cpu-list.js';
import type { ElementReader } from '../element-reader.js';
import { NUMA_MODES, SCHEDULERS, type HostTuning, type ThreadTuning } from '../vm.js';

const PRIORITY_MAX = 99;
/** The range of cpu.weight in cgroup v2. */
const SHARES_MAX = 10_000;

function readList(element: ElementReader | undefined, name: string): number[] | undefined {
  const list = parseCpuList(element?.attribute(name) ?? '');
  if (!list) element?.adapt('invalid-tuning', [name]);
  return list;
}

function readScheduler(element: ElementReader | undefined): ThreadTuning['scheduler'] {
  const policy = SCHEDULERS.find((one) => one === element?.attribute('scheduler'));
  const given = Number(element?.attribute('priority'));
  if (policy === 'batch' || policy === 'idle') return { policy, priority: 0 };
  if (policy && Number.isInteger(given) && given >= 1 && given <= PRIORITY_MAX) {
    // sbd and Corosync run at the highest priority. A busy thread beside them would get its node reset or fenced.
    if (given === PRIORITY_MAX) element?.adapt('top-priority', ['priority']);
    return { policy, priority: Math.min(given, PRIORITY_MAX - 1) };
  }
  element?.adapt('invalid-tuning', ['scheduler', 'priority']);
  return undefined;
}

function readShares(element: ElementReader | undefined): number | undefined {
  const text = element?.text() ?? '0';
  if (!/^\d{1,15}$/.test(text)) element?.adapt('invalid-tuning');
  else if (Number(text) > 0) return Math.min(Number(text), SHARES_MAX);
  return undefined;
}

function readNuma(memory: ElementReader): HostTuning['numa'] {
  // Automatic placement needs numad.
  if (memory.attribute('placement') === 'auto' || memory.attribute('nodeset') === undefined) {
    memory.omit('host-tuning', ['placement']);
    return undefined;
  }
  // libvirt enforces the mode restrictive with a cgroup instead of a memory policy.
  const given = memory.attribute('mode') ?? 'strict';
  const mode = given === 'restrictive' ? 'strict' : NUMA_MODES.find((one) => one === given);
  if (!mode) memory.adapt('invalid-tuning', ['mode']);
  const nodes = readList(memory, 'nodeset');
  return mode && nodes && { mode, nodes };
}

function thread(cpus: ThreadTuning['cpus'], scheduler: ThreadTuning['scheduler']): ThreadTuning {
  return { ...(cpus && { cpus }), ...(scheduler && { scheduler }) };
}

/** Returns undefined if the domain has no setting that Kemari applies. */
export function readHostTuning(domain: ElementReader, vcpuCount: number): HostTuning | undefined {
  const [vcpu] = domain.children('vcpu');
  const all = (name: string) => domain.children('cputune').flatMap((one) => one.children(name));
  const isStatic = vcpu?.attribute('cpuset') !== undefined && vcpu.attribute('placement') !== 'auto';
  const everyThread = isStatic ? readList(vcpu, 'cpuset') : undefined;
  const pins = all('vcpupin').map((pin) => ({ vcpus: readList(pin, 'vcpu'), cpus: readList(pin, 'cpuset') }));
  const schedulers = all('vcpusched').map((one) => ({
    vcpus: readList(one, 'vcpus'),
    scheduler: readScheduler(one),
  }));
  const vcpus = Array.from({ length: vcpuCount }, (_, number) =>
    thread(
      pins.find((pin) => pin.vcpus?.includes(number))?.cpus ?? everyThread,
      schedulers.find((one) => one.vcpus?.includes(number))?.scheduler,
    ),
  );
  const [emulatorPin] = all('emulatorpin').map((pin) => readList(pin, 'cpuset'));
  const emulator = thread(emulatorPin ?? everyThread, all('emulatorsched').map(readScheduler)[0]);
  const [cpu_shares] = all('shares').map(readShares);
  const locks_memory = domain.children('memoryBacking').flatMap((one) => one.children('locked')).length > 0;
  const [numa] = domain.children('numatune').flatMap((one) => one.children('memory').map(readNuma));
  const omits_ram_from_dumps = domain.children('memory')[0]?.attribute('dumpCore') === 'off';
  const isUsed = [emulator, ...vcpus].some((one) => Object.keys(one).length > 0);
  if (!isUsed && cpu_shares === undefined && !locks_memory && !numa && !omits_ram_from_dumps)
    return undefined;
  return {
    vcpus,
    emulator,
    ...(cpu_shares !== undefined && { cpu_shares }),
    locks_memory,
    ...(numa && { numa }),
    ...(omits_ram_from_dumps && { omits_ram_from_dumps }),
  };
}
