import { AgentError } from '../common/error.js';
import { find, findAll } from '../common/xml.js';
import { emulatorOf } from './emulator.js';
import { machineOf } from './machine.js';
import { attempt, type Resolver } from './resolution.js';

/**
 * Disables the default HPET on a QEMU that is built without one and would refuse to start. RHEL's QEMU is built that way.
 * It has only RHEL machine types, so other domains need no probe.
 */
export const resolveHpet: Resolver = async (domain, result, host) => {
  const given = findAll(domain, 'clock/timer').find(({ attributes }) => attributes.get('name') === 'hpet');
  if (given?.attributes.has('present') === true || !machineOf(domain).includes('rhel')) return;
  const qemu = await attempt(host.capabilities(emulatorOf(domain)));
  if (qemu instanceof AgentError || qemu.devices.has('hpet')) return;
  const timer = given ?? (find(domain, 'clock') ?? domain.addChild('clock')).addChild('timer');
  timer.setAttribute('name', 'hpet');
  timer.setAttribute('present', 'no');
  result.changed(timer, "disabled the HPET, because this host's QEMU has none");
};
