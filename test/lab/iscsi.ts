// An iSCSI target. It runs outside the nodes, so that it survives their failures.
import type { Lab } from './lab.js';
import { POWER_ADDRESS } from './networks.js';

export const TARGET_ADDRESS = POWER_ADDRESS;
export const TARGET = 'iqn.2026-01.org.kemari:store';

/** Starts target 1. `script` adds its units and permissions with the shell function `admin`, which runs tgtadm. */
export async function startTarget({ hub, run }: Lab, script: string): Promise<void> {
  await hub.run([
    ...['bash', '-ec'],
    `export TGT_IPC_SOCKET=${run}/tgtd.sock
    tgtd --iscsi portal=${TARGET_ADDRESS}:3260 </dev/null &>/dev/null
    admin() { tgtadm --lld iscsi "$@"; }
    # tgtd forks before it listens.
    until admin --op show --mode target &>/dev/null; do sleep 0.1; done
    admin --op new --mode target --tid 1 -T ${TARGET}
    ${script}`,
  ]);
}
