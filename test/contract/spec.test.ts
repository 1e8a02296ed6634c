import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { engineSpec, translate } from '../../src/config/engine-spec.js';
import { syncEndpoints } from '../../src/config/sync-endpoints.js';
import { pathsOf } from '../../src/common/paths.js';
import { readParameters } from '../../src/pacemaker/parameters.js';
import { readDomain } from '../fixtures/read-domain.js';

describe.each([
  ['vm1', '../../ocf/examples', 'engine.json', 'shared'],
  ['vm2', '../fixtures/domains/basic', 'disks.json', 'vda:replicated'],
])('the golden spec of %s', async (name, folder, sample, disk_mode) => {
  const golden = JSON.parse(await readFile(new URL(`spec/${sample}`, import.meta.url), 'utf8')) as unknown;

  test('round-trips', () => {
    expect(v.parse(engineSpec, golden)).toEqual(golden);
  });

  async function translated(epoch_age: string) {
    const file = new URL(`${folder}/${name}.xml`, import.meta.url);
    const vm = readDomain(await readFile(file, 'utf8'), `${name}.xml`);
    const values = readParameters({
      OCF_RESKEY_config: `/etc/kemari/${name}.xml`,
      OCF_RESKEY_disk_mode: disk_mode,
      OCF_RESKEY_epoch_age: epoch_age,
      OCF_RESKEY_sync_address: 'n2:10.77.2.2;n1:10.77.2.1',
    });
    const ends = syncEndpoints(
      { addresses: values.sync_address ?? new Map(), from: 'parameter sync_address' },
      values.sync_port,
      'n1',
    );
    const supervisor = ['kemari', 'supervise', `/run/kemari/${name}`];
    const description = { vm, values, node: 'n1', ends, supervisor };
    return translate(description, pathsOf(name, {}), '/usr/lib/kemari');
  }

  test('matches the translated example domain and parameters', async () => {
    expect(await translated('100ms')).toEqual(golden);
  });

  test('allows longer idle epochs if epoch_age is not set', async () => {
    const spec = v.parse(engineSpec, golden);
    expect(await translated('')).toEqual({ ...spec, limits: { ...spec.limits, idle_epoch_age_ms: 1000 } });
  });
});
