// ram-mismatches.json: the wrong pages that this node's engines have found.
import { join } from 'node:path';
import type { Problem } from '../../common/reason-code.js';
import type { EngineStatus } from '../../engine/messages.js';
import { formatPages } from '../../engine/scrub-pass.js';
import { FindingRecord } from './finding-record.js';

export class RamMismatches extends FindingRecord {
  constructor(state_dir: string) {
    super(join(state_dir, 'ram-mismatches.json'), 'pages');
  }

  problem(node: string): Problem | undefined {
    if (!this.findings) return undefined;
    const { total, at, peer } = this.findings;
    return {
      reason: `${formatPages(total)} of RAM differed between ${node} and ${peer}, last at ${at}: a host or its tracker is faulty (see docs/scrub.md)`,
      cause: { code: 'ram-mismatch' },
    };
  }

  /** @throws if the file cannot be written */
  see(engine: EngineStatus): Promise<void> {
    return this.count(engine, engine.ram_mismatches);
  }
}
