// read-errors.json: the reads of replicated disks that have failed or stalled while this node was the secondary.
import { join } from 'node:path';
import type { Problem } from '../../common/reason-code.js';
import type { EngineStatus } from '../../engine/messages.js';
import { FindingRecord } from './finding-record.js';

export class ReadErrors extends FindingRecord {
  constructor(state_dir: string) {
    super(join(state_dir, 'read-errors.json'), 'errors');
  }

  problem(node: string): Problem | undefined {
    if (!this.findings) return undefined;
    const { total, at } = this.findings;
    const reads = total === 1 ? '1 read' : `${total} reads`;
    return {
      reason: `${reads} of a replicated disk failed or stalled on ${node}, last at ${at}: the guest may get I/O errors there`,
      cause: { code: 'replica-unreadable' },
    };
  }

  /** @throws if the file cannot be written */
  see(engine: EngineStatus): Promise<void> {
    return this.count(engine, engine.replica_read_errors);
  }
}
