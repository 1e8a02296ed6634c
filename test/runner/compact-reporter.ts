// Vitest's verbose reporter names the test above every `console.log`. This one names it only when the test changes.
import type { UserConsoleLog } from 'vitest';
import { VerboseReporter } from 'vitest/node';

export default class CompactReporter extends VerboseReporter {
  #last_id: string | undefined;

  override onUserConsoleLog({ taskId, content }: UserConsoleLog): void {
    if (taskId !== this.#last_id) {
      const source = taskId === undefined ? undefined : this.ctx.state.getReportedEntityById(taskId);
      if (source !== undefined) {
        const path =
          source.type === 'module'
            ? source.relativeModuleId
            : `${source.module.relativeModuleId} > ${source.fullName}`;
        this.log(`\noutput of ${path}`);
      }
      this.#last_id = taskId;
    }
    this.log(content.replace(/\n$/, ''));
  }
}
