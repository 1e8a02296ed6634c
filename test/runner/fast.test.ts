// `npm run test:fast` needs no QEMU, guest or network. Tests that do must be in the `qemu` directory.
import { readFile, readdir } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

const folder = fileURLToPath(new URL('../../native/tests/', import.meta.url));
/** Matches uses of engines, QEMU, network namespaces and guest images. */
const needsQemu =
  /\b(?:in_lab|in_guest_lab|guest_image|pc_image|debian_image|protected_pair)\b|common::(?:engine|pair|endpoint)\b|\bGuest::start\b|CARGO_BIN_EXE|qemu-system/;

async function engineTests(): Promise<string[]> {
  const files = await readdir(folder);
  return files.filter((file) => file.endsWith('.rs'));
}

test('only native tests in the qemu directory need QEMU', async () => {
  const needy: string[] = [];
  const files = await engineTests();
  for (const file of files) {
    if (needsQemu.test(await readFile(`${folder}${file}`, 'utf8'))) needy.push(file);
  }
  expect(files.length).toBeGreaterThan(3);
  expect(needy).toEqual([]);
  expect(needsQemu.test(await readFile(`${folder}qemu/failover.rs`, 'utf8'))).toBe(true);
});
