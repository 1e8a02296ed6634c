// Reads the `console` blocks of a page of the manual.

export interface Step {
  /** The text before `#`. */
  readonly prompt: string;
  /** Includes continued lines and a here-document. */
  readonly command: string;
  /** Parts of the output, in order. `…` stands for any text within a line. */
  readonly output: readonly string[];
}

const STEP = /^(\w+)# (.*<<EOF\n[^]*?\nEOF|(?:.*\\\n)*.*)\n([^]*)$/;

/** @throws if a block does not begin with a prompt */
export function readSteps(page: string): Step[] {
  return [...page.matchAll(/^```console\n([^]*?)^```$/gm)]
    .flatMap(([, block = '']) => block.split(/^(?=\w+# )/m))
    .map((text) => {
      const [, prompt, command, output] = STEP.exec(text) ?? [];
      if (prompt === undefined || command === undefined || output === undefined)
        throw new Error(`a console block must begin with a prompt: ${text}`);
      return { prompt, command, output: output.split('\n').filter((line) => line !== '') };
    });
}

/** Matches any output that contains the step's lines in their order. */
export function outputPattern({ output }: Step): RegExp {
  const literal = (text: string) => text.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
  return new RegExp(output.map((line) => line.split('…').map(literal).join('.*')).join('[^]*'));
}
