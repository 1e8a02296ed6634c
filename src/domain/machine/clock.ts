import type { ElementReader } from '../element-reader.js';
import { numberAttribute, properties, YES_NO } from '../values.js';
import type { QemuOption } from '../vm.js';
import { globalOption, type Settings } from './settings.js';

const TIMERS = ['rtc', 'pit', 'hpet', 'kvmclock', 'hypervclock', 'tsc'] as const;
const TSC_MAX_HZ = 100e9;

function startsInLocalTime(clock: ElementReader): boolean {
  const offset = clock.choice('offset', ['utc', 'localtime', 'variable', 'timezone']);
  const basis = clock.choice('basis', ['utc', 'localtime']);
  const isAdjusted = !['0', 'reset'].includes(clock.attribute('adjustment') ?? '0');
  if (clock.attribute('timezone') !== undefined || isAdjusted)
    clock.adapt('clock-adjustment', ['adjustment', 'timezone']);
  return offset === 'localtime' || offset === 'timezone' || basis === 'localtime';
}

/** QEMU delays missed ticks by default, and has one alternative policy for each timer. */
function hasTickPolicy(timer: ElementReader, alternative: 'catchup' | 'discard'): boolean {
  const policy = timer.choice('tickpolicy', ['delay', 'catchup', 'merge', 'discard']) ?? 'delay';
  if (policy !== 'delay' && policy !== alternative) timer.adapt('timer-detail', ['name', 'tickpolicy']);
  return policy === alternative;
}

export function readClock(clock: ElementReader | undefined): Settings & { readonly hpet: boolean } {
  const cpuFlags: string[] = [];
  const options: QemuOption[] = [];
  let hpet = true;
  let driftfix: string | undefined;
  for (const timer of clock?.children('timer') ?? []) {
    const isPresent = (): boolean => timer.choice('present', YES_NO) !== 'no';
    switch (timer.required('name', 'rtc') && timer.choice('name', TIMERS)) {
      case 'rtc':
        if (hasTickPolicy(timer, 'catchup')) driftfix = 'slew';
        break;
      case 'pit':
        if (hasTickPolicy(timer, 'discard'))
          options.push(globalOption('kvm-pit', 'lost_tick_policy', 'discard'));
        break;
      case 'hpet':
        if (!isPresent()) hpet = false;
        break;
      case 'kvmclock':
        // QEMU enables kvmclock under KVM by default.
        if (!isPresent()) cpuFlags.push('kvmclock=off');
        break;
      case 'hypervclock':
        if (isPresent()) cpuFlags.push('hv-time=on');
        break;
      case 'tsc': {
        const frequency = numberAttribute(timer, 'frequency', [1, TSC_MAX_HZ]);
        if (frequency !== undefined) cpuFlags.push(`tsc-frequency=${frequency}`);
      }
    }
  }
  const base = clock && startsInLocalTime(clock) ? 'localtime' : undefined;
  if (base ?? driftfix) options.push({ name: 'rtc', properties: properties({ base, driftfix }) });
  return { hpet, cpuFlags, options };
}
