// Builds the evidence of a cluster with diskless SBD.
import type { SbdTimers } from '../../src/pacemaker/sbd/rules.js';
import { DEFAULTS, THREE_NODES } from '../pacemaker/sbd/timers.js';
import type { Cluster } from './cluster.js';

export const RECIPE: SbdTimers = {
  ...DEFAULTS,
  device_ms: 3000,
  sync_ms: 8000,
  watchdog_ms: 10_000,
  wait_ms: 30_000,
};
export const RECIPE_OF_THREE: SbdTimers = { ...RECIPE, ...THREE_NODES };

/** Two nodes with a quorum device, or three nodes without one. */
export function sbdCluster(timers: SbdTimers, rest: Cluster = {}): Cluster {
  const { token_ms, device_ms, sync_ms, watchdog_ms, wait_ms, limit_ms } = timers;
  return {
    nodes: device_ms === undefined ? 3 : 2,
    sbd: {
      watchdog: { device: '/dev/watchdog', identity: 'iTCO_wdt', is_software: false },
      ...{ watchdog_ms, pacemaker_watchdog_ms: watchdog_ms, has_disks: false },
    },
    ...rest,
    cmap: {
      'totem.token': `${token_ms}`,
      'totem.token_coefficient': '0',
      'runtime.config.totem.consensus': `${timers.consensus_ms}`,
      ...(device_ms !== undefined && {
        'quorum.device.timeout': `${device_ms}`,
        'quorum.device.sync_timeout': `${sync_ms}`,
      }),
      ...rest.cmap,
    },
    properties: {
      'have-watchdog': 'true',
      'fence-reaction': 'panic',
      'stonith-watchdog-timeout': `${wait_ms / 1000}`,
      'stonith-timeout': `${limit_ms / 1000}`,
      ...rest.properties,
    },
  };
}

export const fenceDevice = (id: string, agent: string, hosts?: string): string =>
  `<primitive id="${id}" class="stonith" type="${agent}"><instance_attributes>${hosts === undefined ? '' : `<nvpair name="pcmk_host_list" value="${hosts}"/>`}</instance_attributes></primitive>`;

export const IPMI =
  fenceDevice('ipmi-n1', 'fence_ipmilan', 'n1') + fenceDevice('ipmi-n2', 'fence_ipmilan', 'n2');
export const WATCHDOG = fenceDevice('watchdog', 'fence_watchdog');

/** The same levels for both nodes. `NODE` stands for the node's name. */
export const levels = (...devices: readonly string[]): string =>
  ['n1', 'n2']
    .flatMap((node) =>
      devices.map(
        (id, at) =>
          `<fencing-level target="${node}" index="${at + 1}" devices="${id.replace('NODE', node)}"/>`,
      ),
    )
    .join('');
