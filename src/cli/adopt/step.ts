// One step of a plan. Pure.
import { shellWord } from '../../common/shell-word.js';
import type { DomainId } from './virsh.js';

export type Step = {
  readonly node: string;
  /** Ends the message if the step fails. */
  readonly remedy?: string;
} & (
  | { readonly kind: 'run'; readonly command: string }
  /** Runs the command, and waits until the domain is shut off. */
  | { readonly kind: 'shut-down'; readonly command: string; readonly domain: DomainId }
  | { readonly kind: 'save'; readonly path: string; readonly text: string }
  /** Copies a file from the local node to the same path. */
  | { readonly kind: 'copy'; readonly path: string; readonly replaces: boolean }
);

export interface Refusal {
  /** Each message ends with its remedy. */
  readonly reasons: readonly string[];
}

export function commandLine(...words: readonly string[]): string {
  return words.map(shellWord).join(' ');
}

export function runOn(node: string, ...words: readonly string[]): Step {
  return { node, kind: 'run', command: commandLine(...words) };
}

/** A step without a command is a shell comment. */
export function commandOf(step: Step): string {
  if (step.kind === 'save') return `# save libvirt's definition as ${step.path}`;
  return step.kind === 'copy' ? `# receive a copy of ${step.path}` : step.command;
}

export function describeStep(step: Step): string {
  return `${step.node}: ${commandOf(step)}`;
}
