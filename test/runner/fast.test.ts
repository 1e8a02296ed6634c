// `npm run test:fast` needs neither QEMU nor a guest nor a network: whatever does is in the folder `qemu`, and left out.
import { readFile, readdir } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

const folder = fileURLToPath(new URL('../../native/tests/', import.meta.url));
/** Engines and QEMUs, the network namespaces in which they run, and the guests that they boot. */
const needsQemu =
  /\b(?:in_lab|in_guest_lab|guest_image|pc_image|debian_image|protected_pair)\b|common::(?:engine|pair|side)\b|\bGuest::start\b|CARGO_BIN_EXE|qemu-system/;

async function engineTests(): Promise<string[]> {
  const files = await readdir(folder);
  return files.filter((file) => file.endsWith('.rs'));
}

test('no native test needs QEMU but those in the folder qemu', async () => {
  const needy: string[] = [];
  const files = await engineTests();
  for (const file of files) {
    if (needsQemu.test(await readFile(`${folder}${file}`, 'utf8'))) needy.push(file);
  }
  expect(files.length).toBeGreaterThan(3);
  expect(needy).toEqual([]);
  expect(needsQemu.test(await readFile(`${folder}qemu/failover.rs`, 'utf8'))).toBe(true);
});
