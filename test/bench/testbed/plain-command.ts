// Derives the unprotected guest's QEMU command line from that of the running protected guest. Uses a separate TAP
// device and removes Kemari's options.

export interface PlainMachine {
  readonly tap: string;
  readonly mac: string;
  readonly address: string;
  readonly console_log: string;
  /** A separate disk image, attached as libvirt would attach it. */
  readonly disk?: string | undefined;
}

type Change = (value: string, machine: PlainMachine) => string;

/** Enables ioeventfd, which is normal for a guest without frequent checkpoint pauses. */
const withEventfds = (device: string): string => device.replace('ioeventfd=off', 'ioeventfd=on');

/** The options to rewrite, matched by value prefix. All must be present. */
const CHANGES: readonly (readonly [option: string, start: string, change: Change])[] = [
  ['-netdev', 'tap,', (_, { tap }) => `tap,id=net0,ifname=${tap},script=no,downscript=no,vhost=off`],
  ['-device', 'virtio-net-pci,', (value, { mac }) => value.replace(/mac=[^,]*/, `mac=${mac}`)],
  [
    '-object',
    'memory-backend-file,id=ram,',
    (value) => value.replace('memory-backend-file', 'memory-backend-memfd').replace(/,mem-path=[^,]*/, ''),
  ],
  ['-append', '', (value, { address }) => value.replace(/kemari\.ip=\S+/, `kemari.ip=${address}/24`)],
  ['-chardev', 'stdio,id=console,', (_, { console_log }) => `file,id=console,path=${console_log}`],
];

const DISK_CHANGES: typeof CHANGES = [
  [
    '-blockdev',
    'driver=nbd,node-name=disk0,',
    (_, { disk = '' }) =>
      `driver=file,node-name=disk0,filename=${disk},cache.direct=on,aio=native,discard=unmap`,
  ],
];

/** The engine's end of the guest agent channel. Only some machines have one. */
const AGENT_SOCKET = /^socket,id=guest-agent,fd=\d+$/;

/** The options to remove: the engine's monitor connections and -incoming. */
const DROPPED = /^-chardev \w+,id=(talk|orders),|^-qmp |^-incoming /;

/** @throws if the command line has an unexpected form, which would invalidate the comparison */
export function plainCommand(command: readonly string[], machine: PlainMachine): string[] {
  const result: string[] = [];
  const changes = machine.disk === undefined ? CHANGES : [...CHANGES, ...DISK_CHANGES];
  const missing = new Set(changes);
  for (let index = 0; index < command.length; index += 1) {
    const option = command[index] ?? '';
    const value = command[index + 1] ?? '';
    if (option === '-S') continue;
    if (DROPPED.test(`${option} ${value}`)) {
      index += 1;
      continue;
    }
    const entry = changes.find(([name, start]) => name === option && value.startsWith(start));
    result.push(option);
    if (entry) {
      missing.delete(entry);
      result.push(entry[2](value, machine));
      index += 1;
    }
  }
  if (missing.size > 0) {
    const names = [...missing].map(([option, start]) => `${option} ${start}`).join('; ');
    throw new Error(`the protected guest's QEMU was not started with: ${names}`);
  }
  const plain = result.map((word) => withEventfds(word).replace(AGENT_SOCKET, 'null,id=guest-agent'));
  const rest = plain.filter((word) => word.includes('/proc/self/fd') || /(^|,)fd=/.test(word));
  if (rest.length > 0) throw new Error(`the unprotected guest cannot have the engine's ${rest.join(' ')}`);
  return plain;
}
