// The engine and swtpm load the TPM state file of an earlier release.
import { readFile } from 'node:fs/promises';
import { gunzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { convertTpmState } from '../../../src/host/convert-tpm.js';
import { ENGINE } from '../../domain/start-qemu.js';
import { releasedPath } from '../../fixtures/released.js';

/** The headers that swtpm puts before the permanent state in its file. */
const SWTPM_HEADER_BYTES = 16;

test.for(['0.3.0', '0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0'] as const)(
  'the newest TPM state of release %s is loaded',
  async (release) => {
    const file = gunzipSync(await readFile(releasedPath(release, 'n2/state.tpm.gz')));
    const state = (await convertTpmState(ENGINE, 'export', file)).subarray(SWTPM_HEADER_BYTES);
    // The first slot has the newer state.
    const middle = file.length / 2;
    const slots = [file.subarray(0, middle), file.subarray(middle)];
    expect(slots.map((slot) => slot.includes(state))).toEqual([true, false]);
  },
);
