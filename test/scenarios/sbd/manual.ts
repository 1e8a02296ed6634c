// Runs the commands of the tutorial and of docs/sbd.md on a site, and compares the output that these pages show.
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Site } from '../../host-vm/site/site.js';
import { PROJECT } from '../../lab/project.js';
import { say } from '../host-vm-cluster.js';
import { outputPattern, readSteps, type Step } from '../tutorial/transcript.js';

const PASSWORD = randomUUID();
/** What the reader types after a command that begins with these words. */
const ANSWERS: Readonly<Record<string, string>> = {
  'apt install': 'y\n',
  passwd: `${PASSWORD}\n${PASSWORD}\n`,
  'pcs host auth': `${PASSWORD}\n`,
};

function hostsOf(site: Site, prompt: string): readonly string[] {
  if (prompt === 'all') return site.machines;
  return prompt === 'nodes' ? site.nodes : [prompt];
}

async function runOn(site: Site, host: string, step: Step): Promise<void> {
  const input = Object.entries(ANSWERS).find(([words]) => step.command.startsWith(words))?.[1] ?? '';
  const output = await site.node(host).run(['bash', '-ec', `exec 2>&1\n${step.command}`], { input });
  say(`${host}# ${step.command}\n${output}`);
  if (!outputPattern(step).test(output))
    throw new Error(`the manual shows other output for "${step.command}" than ${host} printed:\n${output}`);
}

/** A block without prompts is a script for one node. */
function scriptsOf(section: string): Step[] {
  const blocks = [...section.matchAll(/^```sh\n([^]*?)^```$/gm)];
  return blocks.map(([, command = '']) => ({ prompt: 'n1', command, output: [] }));
}

/** Runs all commands in the section of `page` whose heading ends with `title`. */
export async function follow(site: Site, page: string, title: string): Promise<void> {
  const sections = (await readFile(join(PROJECT, 'docs', page), 'utf8')).split(/^## /m);
  const section = sections.find((one) => one.split('\n')[0]?.endsWith(title)) ?? '';
  const steps = [...readSteps(section), ...scriptsOf(section)];
  if (steps.length === 0) throw new Error(`docs/${page} has no commands under the heading "${title}"`);
  for (const step of steps)
    await Promise.all(hostsOf(site, step.prompt).map((host) => runOn(site, host, step)));
}
