import { getPriority } from 'node:os';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runStages, type Lane, type Stage } from './schedule.js';

const PASSED = { passed: 1, failed: 0, failures: [], skips: [] };

function captureLog(): string[] {
  const lines: string[] = [];
  const log = vi.spyOn(console, 'log').mockImplementation((line: string) => lines.push(line));
  onTestFinished(() => {
    log.mockRestore();
  });
  return lines;
}

test('background stages overlap foreground stages, and exclusive stages wait for both', async () => {
  captureLog();
  const events: string[] = [];
  let release = () => {};
  const released = new Promise<void>((resolve) => (release = resolve));
  const stage = (name: string, lane: Lane, work = () => Promise.resolve()): Stage => ({
    name,
    lane,
    run: async () => {
      await work();
      events.push(name);
      return PASSED;
    },
  });
  const results = await runStages([
    stage('qemu', 'exclusive'),
    stage('lint', 'background', async () => {
      release();
      await vi.waitUntil(() => events.includes('system'), { timeout: 60_000 });
    }),
    stage('models', 'background'),
    stage('system', 'foreground', () => released),
  ]);
  expect(events).toEqual(['system', 'lint', 'models', 'qemu']);
  expect(results.map(({ name }) => name)).toEqual(events);
});

test('a background stage runs at a lower priority, and its output and failure are reported', async () => {
  const lines = captureLog();
  const run: Stage['run'] = async (run) => {
    const { ok } = await run(['sh', '-c', 'echo "nice $(nice)" >&2; false']);
    return { ...PASSED, failed: Number(!ok) };
  };
  expect(await runStages([{ name: 'lint', lane: 'background', run }])).toMatchObject([{ failed: 1 }]);
  const [, header, output] = lines.join('').split('\n');
  expect(header).toContain('=== lint (in the background');
  expect(output).toBe(`nice ${Math.min(getPriority() + 10, 19)}`);
});
