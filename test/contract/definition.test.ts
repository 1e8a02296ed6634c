// A secondary accepts only the devices and options in allowed.json from a primary. The agent must generate no others.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { fixture, fixtureNames, inLatestVersion, inspect } from '../domain/domains.js';
import { specOf } from '../domain/spec-of.js';
import { PROJECT } from '../lab/project.js';

interface Allowed {
  readonly drivers: readonly string[];
  readonly device_properties: readonly string[];
  readonly globals: readonly string[];
  readonly options: Readonly<Record<string, readonly string[]>>;
}

const allowed = JSON.parse(
  readFileSync(join(PROJECT, 'native/src/definition/allowed.json'), 'utf8'),
) as Allowed;

const machines = ['', 'assigned/', 'basic/', 'cases/', 'defaults/', 'devices/', 'dumps/', 'xen/']
  .flatMap((folder) => fixtureNames(folder))
  .flatMap((name) => {
    const versions = {
      [name]: fixture(name),
      [`${name} in the latest version`]: inLatestVersion(fixture(name)),
    };
    return Object.entries(versions).flatMap(([title, text]) => {
      const { vm } = inspect(text);
      return vm ? [{ name: title, machine: specOf(vm).machine }] : [];
    });
  });

test('the fixtures include machines with many devices', () => {
  const drivers = machines.flatMap(({ machine }) => machine.devices ?? []).map(({ driver }) => driver);
  expect(new Set(drivers).size).toBeGreaterThan(10);
});

test.for(machines)('a secondary accepts the definition of $name', ({ machine }) => {
  const { devices = [], options = [], cdroms = [], interfaces, disks, rng, video, guest_agent } = machine;
  for (const { driver } of devices) expect(allowed.drivers).toContain(driver);
  for (const device of [...devices, ...interfaces, ...disks, ...cdroms, rng, video, guest_agent])
    for (const name of Object.keys(device?.properties ?? {}))
      expect(allowed.device_properties).toContain(name);
  for (const { name, properties } of options) {
    for (const property of Object.keys(properties)) expect(allowed.options[`-${name}`]).toContain(property);
    if (name === 'global') expect(allowed.globals).toContain(properties['property']);
  }
});
