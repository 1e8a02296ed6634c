import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { numberAttribute, properties, YES_NO } from '../values.js';
import type { QemuOption } from '../vm.js';
import { readRtcBase } from './rtc-base.js';
import { globalOption, type Settings } from './settings.js';

const TIMERS = ['rtc', 'pit', 'hpet', 'kvmclock', 'hypervclock', 'tsc'] as const;
const TSC_MAX_HZ = 100e9;

/** QEMU delays missed ticks by default, and has one alternative policy for each timer. */
function hasTickPolicy(timer: ElementReader, alternative: 'catchup' | 'discard'): boolean {
  const policy = timer.choice('tickpolicy', ['delay', 'catchup', 'merge', 'discard']) ?? 'delay';
  if (policy !== 'delay' && policy !== alternative) timer.adapt('timer-detail', ['name', 'tickpolicy']);
  return policy === alternative;
}

export function readClock(
  clock: ElementReader | undefined,
  platform: Platform,
): Settings & { readonly hpet: boolean; readonly timezone: string | undefined } {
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
  const { isLocal = false, timezone } = clock ? readRtcBase(clock, platform) : {};
  const base = isLocal ? 'localtime' : undefined;
  if (base ?? driftfix) options.push({ name: 'rtc', properties: properties({ base, driftfix }) });
  return { hpet, timezone, cpuFlags, options };
}
