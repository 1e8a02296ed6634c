// Vitest's JSON report omits the reason given to `context.skip()`. This reporter copies it into the test's metadata.
import type { Reporter, TestModule } from 'vitest/node';

export default class SkipReasons implements Reporter {
  onTestModuleEnd(module: TestModule): void {
    for (const test of module.children.allTests()) {
      const result = test.result();
      if (result.state === 'skipped') Object.assign(test.meta(), { skip_reason: result.note });
    }
  }
}
