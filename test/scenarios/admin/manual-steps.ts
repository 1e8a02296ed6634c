// Reads the commands of one section of the manual.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../../lab/project.js';
import { readSteps, type Step } from '../tutorial/transcript.js';

export function stepsOf(page: string, title: string): Step[] {
  const sections = readFileSync(join(PROJECT, page), 'utf8').split(/^## /m);
  const steps = readSteps(sections.find((section) => section.startsWith(title)) ?? '');
  if (steps.length === 0) throw new Error(`"${title}" in ${page} has no commands`);
  return steps;
}
