import { expect, test } from 'vitest';
import { least } from './domains.js';
import { machineOf } from './spec-of.js';

const withCpu = (cpu: string): string => least.replace('<features>', `${cpu}<features>`);
/** <mtu> is not part of a basic domain. */
const notBasic = (text: string): string => text.replace('</interface>', "<mtu size='1500'/></interface>");

const FEATURES = `
  <feature policy='require' name='aes'/><feature name='avx'/><feature policy='force' name='fma'/>
  <feature policy='disable' name='hle'/><feature policy='require' name='vmx'/>`;

test('required features are those that the guest gets and libvirt would check', () => {
  const machine = machineOf(notBasic(withCpu(`<cpu>${FEATURES}</cpu>`)));
  expect(machine.required_cpu_features).toEqual(['aes', 'avx']);
});

test("check='none' and a basic domain require nothing", () => {
  for (const text of [
    notBasic(withCpu(`<cpu check='none'>${FEATURES}</cpu>`)),
    withCpu("<cpu><feature policy='require' name='aes'/></cpu>"),
  ]) {
    expect(machineOf(text).cpu).toContain('aes=on');
    expect(machineOf(text)).not.toHaveProperty('required_cpu_features');
  }
});

test("an emulated address width overrides the host's", () => {
  const cpu = "<cpu mode='host-passthrough'><maxphysaddr mode='emulate' bits='39'/></cpu>";
  expect(machineOf(withCpu(cpu)).cpu).toContain(',host-phys-bits=off,phys-bits=39');
});
