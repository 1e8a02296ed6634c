import { shellWord } from '../common/shell-word.js';
import type { Pass, Versions } from '../selftest/record.js';
import { and, type Finding } from './finding.js';

/** One QEMU that this host uses. */
export interface SelftestEvidence {
  readonly emulator: string;
  /** The domain XML of a VM that uses it. */
  readonly config: string | undefined;
  readonly current: Versions;
  readonly last: Pass | undefined;
}

/** Pure. */
export function examineSelftest(
  node: string,
  { emulator, config, current, last }: SelftestEvidence,
): Finding {
  const found = { about: `selftest on ${node}`, verdict: 'good' } as const;
  const remedy = config === undefined ? 'kemari selftest' : `kemari selftest ${shellWord(config)}`;
  if (!last) return { ...found, note: true, says: `no pass is recorded for ${emulator}`, remedy };
  const date = last.passed_at.slice(0, 10);
  const changed = [
    ...(last.qemu === current.qemu ? [] : [emulator]),
    ...(last.kernel === current.kernel ? [] : ['the kernel']),
  ];
  if (changed.length === 0) return { ...found, says: `${emulator} and this kernel passed on ${date}` };
  const says = `${and(changed)} ${changed.length === 1 ? 'has' : 'have'} changed since the last pass on ${date}`;
  return { ...found, note: true, says, remedy };
}
