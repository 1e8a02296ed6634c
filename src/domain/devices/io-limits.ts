// The <iotune> of a disk. An invalid value gives a notice, because release 0.2.0 runs a file that has one.
import type { ElementReader } from '../element-reader.js';
import { IO_DIRECTIONS, IO_UNITS, type Disk, type IoRate } from '../vm.js';

/** QEMU's limit. */
const VALUE_MAX = 10 ** 15;
const BURST_MAX_S = 2 ** 32 - 1;

function readText(iotune: ElementReader, name: string): string {
  const elements = iotune.children(name);
  for (const element of elements) element.skipRest();
  return elements[0]?.text() ?? '';
}

function ignore(iotune: ElementReader, name: string): void {
  iotune.children(name)[0]?.adapt('invalid-io-limit');
}

/** As in libvirt, 0 means that the value is not set. */
function readValue(iotune: ElementReader, name: string, most = VALUE_MAX): number | undefined {
  const text = readText(iotune, name);
  if (/^0*$/.test(text)) return undefined;
  if (/^\d+$/.test(text) && Number(text) <= most) return Number(text);
  ignore(iotune, name);
  return undefined;
}

function readRate(iotune: ElementReader, direction: IoRate['direction'], unit: IoRate['unit']): IoRate[] {
  const name = `${direction}_${unit}_sec`;
  const [per_s, burst] = [readValue(iotune, name), readValue(iotune, `${name}_max`)];
  const length_s = readValue(iotune, `${name}_max_length`, BURST_MAX_S) ?? 1;
  if (per_s !== undefined && burst !== undefined && burst >= per_s)
    return [{ direction, unit, per_s, burst: { per_s: burst, length_s } }];
  if (burst !== undefined) ignore(iotune, `${name}_max`);
  return per_s === undefined ? [] : [{ direction, unit, per_s }];
}

export function readIoLimits(disk: ElementReader): Pick<Disk, 'io_limits'> {
  const iotune = disk.child('iotune');
  if (!iotune) return {};
  const rates = IO_DIRECTIONS.flatMap((direction) =>
    IO_UNITS.flatMap((unit) => readRate(iotune, direction, unit)),
  );
  const operation_bytes = readValue(iotune, 'size_iops_sec');
  const group = readText(iotune, 'group_name') || undefined;
  if (rates.length === 0 && group === undefined) return {};
  if (rates.length > 0) iotune.adapt('io-limit');
  return { io_limits: { rates, operation_bytes, group } };
}
