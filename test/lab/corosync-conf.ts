// Generates corosync.conf with encrypted knet. Like pcs, it sets two_node (which implies wait_for_all) for two nodes
// without a quorum device.
import type { Inventory } from './inventory.js';
import { QNETD_ADDRESS, nodeNumber } from './networks.js';
import type { LabSettings } from './settings.js';

/**
 * With a short token, knet's default link timeouts mistake a busy host for a failed link. Two links need the defaults,
 * because knet must change the link before the token expires.
 */
const SINGLE_LINK = `  interface {
    linknumber: 0
    knet_ping_interval: 500
    knet_ping_timeout: 2000
    knet_pong_count: 2
  }`;

/**
 * Corosync passes its token without a pause while it waits for the vote of a quorum device. All test nodes share the CPUs,
 * so more than two real-time instances would keep corosync-qdevice from ever casting that vote.
 */
const NO_REAL_TIME = `system {
  sched_rr: no
  priority: max
}
`;

const timers = (settings: LabSettings) => `  token: ${settings.token_ms}
  token_coefficient: ${settings.token_coefficient_ms}
  consensus: ${settings.consensus_ms}
`;

const device = ({ default_timers, qdevice_timeout_ms }: LabSettings) => `  device {
    model: net
    votes: 1
${default_timers ? '' : `    timeout: ${qdevice_timeout_ms}\n`}    net {
      host: ${QNETD_ADDRESS}
      algorithm: ffsplit
      tls: off
    }
  }`;

export function corosyncConf(settings: LabSettings, inventory: Inventory): string {
  const { members } = inventory;
  const nodes = members.map(
    (name) => `  node {
    nodeid: ${nodeNumber(name)}
    name: ${name}
${settings.rings.map((ring, number) => `    ring${number}_addr: ${inventory.address(name, ring)}`).join('\n')}
  }`,
  );
  return `totem {
  version: 2
  cluster_name: lab
  transport: knet
${settings.default_timers ? '' : timers(settings)}  crypto_cipher: aes256
  crypto_hash: sha256
${settings.rings.length === 1 ? SINGLE_LINK : ''}
}
nodelist {
${nodes.join('\n')}
}
quorum {
  provider: corosync_votequorum
${settings.qdevice ? device(settings) : `  two_node: ${members.length === 2 ? 1 : 0}`}
}
${settings.qdevice && settings.nodes > 2 ? NO_REAL_TIME : ''}logging {
  to_stderr: no
  to_syslog: no
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  timestamp: hires
}
`;
}
