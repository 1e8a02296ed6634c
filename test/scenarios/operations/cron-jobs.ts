// Runs the manual's crontab lines as cron does.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../lab/lab.js';
import type { ExecResult } from '../../lab/place.js';
import { PROJECT } from '../../lab/project.js';
import { SLOW } from './disk-commands.js';

const CRON = ['setsid', '--wait', 'env', '-i', 'PATH=/usr/bin:/bin', '/bin/sh', '-c'];

/** The command of the crontab line that runs `kemari WORDS`. Cron ends a command at a percent sign that is not escaped. */
export function printedJob(page: string, words: string): string {
  const lines = readFileSync(join(PROJECT, page), 'utf8').matchAll(
    /^(?:[\d*]+ +){5}root +((?:\\%|[^%\n])*)/gm,
  );
  const command = [...lines].map(([, one = '']) => one).find((one) => one.includes(`/kemari ${words} `));
  if (command === undefined) throw new Error(`${page} has no crontab line for kemari ${words}`);
  return command.replaceAll('\\%', '%');
}

export function runAsCron(lab: Lab, node: string, command: string): Promise<ExecResult> {
  return lab.exec(node, [...CRON, command], SLOW);
}
