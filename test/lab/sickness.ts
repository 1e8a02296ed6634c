// Troubles of a host that keeps running: too little CPU time, a lossy or slow link, and a full directory.
import type { Place } from './place.js';

/** Undoes a trouble. */
export type Cure = () => Promise<unknown>;

const shell = (host: Place, script: string) => host.run(['bash', '-ec', script]);

/** Gives the engine 20 ms of CPU time in every 500 ms. */
export async function starveEngine(host: Place): Promise<Cure> {
  const loop = 'while kill -STOP $0; do sleep 0.48; kill -CONT $0; sleep 0.02; done';
  const pid = await shell(
    host,
    `setsid bash -c '${loop}' $(pidof kemari-engine) </dev/null &>/dev/null & echo $! | tee /run/starve.pid`,
  );
  // After a reboot, the file is gone and the number belongs to another process.
  return () =>
    shell(
      host,
      `if rm /run/starve.pid; then kill -KILL ${pid.trim()} || :; kill -CONT $(pidof kemari-engine); fi`,
    );
}

/** Classic BPF, from linux/filter.h: loads SKF_AD_RANDOM, and returns TC_ACT_SHOT below the threshold. */
const dropRandomly = (percent: number) =>
  `4,32 0 0 ${0xfffff000 + 56},53 1 0 ${Math.round((percent / 100) * 2 ** 32)},6 0 0 2,6 0 0 4294967295`;

/** Makes each packet cross `device` by itself, as on a wire. A veth pair otherwise carries up to 64 KiB at once. */
export function segmentPackets(host: Place, device: string, isOn = true): Promise<string> {
  return host.run(['ip', 'link', 'set', 'dev', device, 'gso_max_segs', isOn ? '1' : '65535']);
}

/** Drops a share of the packets that arrive on `device`. A drop on the way out would be reported to the sender. */
export async function dropPackets(host: Place, device: string, percent: number): Promise<Cure> {
  await host.run(['tc', 'qdisc', 'add', 'dev', device, 'clsact']);
  await host.run([
    'tc',
    'filter',
    'add',
    'dev',
    device,
    'ingress',
    'bpf',
    'da',
    'bytecode',
    dropRandomly(percent),
  ]);
  return () => host.run(['tc', 'qdisc', 'del', 'dev', device, 'clsact']);
}

/** Limits what the host sends on `device`. */
export async function limitRate(host: Place, device: string, rate: string): Promise<Cure> {
  await shell(host, `tc qdisc add dev ${device} root tbf rate ${rate} burst 4kb latency 2s`);
  return () => host.run(['tc', 'qdisc', 'del', 'dev', device, 'root']);
}

/** The directories that the option `small_directories` puts on file systems of their own. */
export const DIRECTORIES = { state: '/var/lib/kemari', log: '/var/log/kemari', run: '/run/kemari' } as const;

/** Fills one of these directories. The second pass takes what a temporary file held during the first. */
export async function fillDirectory(host: Place, directory: string): Promise<Cure> {
  const fill = `! cat /dev/zero >>${directory}/.ballast`;
  await shell(host, `mountpoint -q ${directory}; ${fill}; sleep 0.1; ${fill}`);
  // The cure fails on a booting host that has not mounted the directory yet.
  return () => shell(host, `mountpoint -q ${directory}; rm -f ${directory}/.ballast`);
}
