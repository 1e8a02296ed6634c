import { expect, test } from 'vitest';
import { parseCib } from '../../src/pacemaker/cib.js';
import { readFencingSettings, type FencingSettings } from '../../src/pacemaker/fencing-settings.js';

function settings(version: string, properties: string): FencingSettings {
  const pairs = `dc-version=${version}-a3f44794f94 have-watchdog=true ${properties}`.replaceAll(
    /(\S+)=(\S+)/g,
    '<nvpair name="$1" value="$2"/>',
  );
  const section = `<crm_config><cluster_property_set>${pairs}</cluster_property_set></crm_config>`;
  return readFencingSettings(parseCib(`<cib><configuration>${section}</configuration></cib>`));
}

test.for([
  ['3.0.2', 'stonith-enabled=false fencing-enabled=true', true],
  ['3.0.10', 'stonith-enabled=false fencing-enabled=true', true],
  ['3.0.2', 'stonith-enabled=true fencing-enabled=false', false],
  ['3.0.2', 'stonith-enabled=false', false],
  ['3.0.1', 'stonith-enabled=false fencing-enabled=true', false],
] as const)('Pacemaker %s with %s has fencing: %s', ([version, properties, fencing]) => {
  expect(settings(version, properties).fencing).toBe(fencing);
});

test.for([
  ['3.0.2', 'stonith-watchdog-timeout=0 fencing-watchdog-timeout=10s', true],
  ['3.0.2', 'stonith-watchdog-timeout=10s fencing-watchdog-timeout=0', false],
  ['3.0.2', 'stonith-watchdog-timeout=10s', true],
  ['3.0.1', 'stonith-watchdog-timeout=0 fencing-watchdog-timeout=10s', false],
] as const)('Pacemaker %s with %s relies on the watchdog: %s', ([version, properties, diskless]) => {
  expect(settings(version, properties).diskless).toBe(diskless);
});

test.for([
  ['2.1.5', 'stonith-enabled=false', 'stonith-enabled'],
  ['3.0.1', 'fencing-enabled=false', 'fencing-enabled'],
  ['3.0.3', 'stonith-enabled=false', 'fencing-enabled'],
] as const)('on Pacemaker %s with %s, the advice sets %s', ([version, properties, name]) => {
  expect(settings(version, properties).enable_command).toBe(`pcs property set ${name}=true`);
});
