// Drops packets in the switch, in one direction between two hosts. Unlike a pulled cable, this causes no carrier change.
import type { Lab } from './lab.js';
import { QNETD_ADDRESS, switchPort, type Network } from './networks.js';

/** The name of the quorum device's host in a `Path`. That host is only on the network `quorum`. */
export const QUORUM_HOST = 'quorum-host';

export interface Path {
  readonly from: string;
  readonly to: string;
  readonly network: Network;
  /** Selects one protocol. Default: all of IPv4. */
  readonly protocol?: keyof typeof PROTOCOLS;
}

const PROTOCOLS = { tcp: 6, udp: 17 } as const;

/** Opcodes of classic BPF, from linux/bpf_common.h. */
const BPF = { load_word: 0x20, load_byte: 0x30, jump_if_equal: 0x15, return: 0x06 } as const;
/** TC_ACT_SHOT and TC_ACT_UNSPEC, from linux/pkt_cls.h. */
const VERDICT = { drop: 2, next_filter: 0xffff_ffff } as const;
/** The offsets of the IPv4 fields in an Ethernet frame. */
const OFFSET = { protocol: 23, source: 26, destination: 30 } as const;

export class Partitions {
  readonly #lab: Lab;
  readonly #devices = new Set<string>();

  constructor(lab: Lab) {
    this.#lab = lab;
  }

  /** Drops the packets on `paths` until `heal`. A path stays blocked if one of its hosts reboots. */
  async block(paths: readonly Path[]): Promise<void> {
    const lines = paths.flatMap((path) =>
      hooksOf(path).flatMap(([device, hook]) => {
        this.#devices.add(device);
        const filter = `filter add dev ${device} ${hook} protocol ip bpf da bytecode "${this.#program(path)}"`;
        return [`qdisc replace dev ${device} clsact`, filter];
      }),
    );
    await this.#lab.hub.run(['tc', '-batch', '-'], { input: `${lines.join('\n')}\n` });
    for (const { from, to, network, protocol = 'all' } of paths)
      await this.#lab.note(from, `block ${protocol} packets to ${to} on ${network}`);
  }

  async heal(): Promise<void> {
    const input = [...this.#devices].map((device) => `qdisc del dev ${device} clsact\n`).join('');
    this.#devices.clear();
    // A boot replaces the node's ports, so the deletion can fail for those.
    await this.#lab.hub.exec(['tc', '-force', '-batch', '-'], { input });
    await this.#lab.note('switch', 'unblock all packets');
  }

  /** Uses classic BPF, because some kernels have neither netem nor tc's drop action. */
  #program({ from, to, network, protocol }: Path): string {
    const address = (host: string) =>
      (host === QUORUM_HOST ? QNETD_ADDRESS : this.#lab.inventory.address(host, network))
        .split('.')
        .reduce((sum, byte) => sum * 256 + Number(byte), 0);
    const tests = [
      [BPF.load_word, OFFSET.source, address(from)],
      [BPF.load_word, OFFSET.destination, address(to)],
      ...(protocol ? [[BPF.load_byte, OFFSET.protocol, PROTOCOLS[protocol]]] : []),
    ];
    const instructions = [
      // A mismatch jumps to the last instruction.
      ...tests.flatMap(([load, offset, value], index) => [
        [load, 0, 0, offset],
        [BPF.jump_if_equal, 0, 2 * (tests.length - index) - 1, value],
      ]),
      [BPF.return, 0, 0, VERDICT.drop],
      [BPF.return, 0, 0, VERDICT.next_filter],
    ];
    return [instructions.length, ...instructions.map((fields) => fields.join(' '))].join(',');
  }
}

/** Returns the device and the tc hook at each end of a path. The quorum device's host uses the bridge itself. */
function hooksOf({ from, to, network }: Path): (readonly [string, 'ingress' | 'egress'])[] {
  return [
    from === QUORUM_HOST ? [network, 'egress'] : [switchPort(from, network), 'ingress'],
    to === QUORUM_HOST ? [network, 'ingress'] : [switchPort(to, network), 'egress'],
  ];
}
