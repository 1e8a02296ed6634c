// Only the standard VGA adapter is available, because the engine can replicate its memory like guest RAM.
import type { ElementReader } from '../element-reader.js';
import { readPciDevice, type PciDevice } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { numberAttribute, properties, YES_NO } from '../values.js';
import type { Vm } from '../vm.js';

type Video = NonNullable<Vm['video']>;

const MODELS = ['vga', 'qxl', 'virtio', 'cirrus', 'bochs', 'vmvga', 'ramfb', 'none'];
/** The sizes that the engine accepts. */
const MEMORY_MIB = [8, 16, 32, 64];
const DEFAULT_MIB = 16;

function readModel(video: ElementReader): Video {
  const model = video.child('model');
  const type = model?.choice('type', MODELS);
  // The frame buffer of a QXL adapter is vgamem.
  const mib =
    (numberAttribute(model, type === 'qxl' ? 'vgamem' : 'vram', [0, 1 << 30]) || DEFAULT_MIB * 1024) / 1024;
  const memory_mib = MEMORY_MIB.find((size) => size >= mib) ?? Math.max(...MEMORY_MIB);
  const heads = model?.attribute('heads') ?? '1';
  if (type !== 'vga' || memory_mib !== mib || heads !== '1') {
    (model ?? video).adapt('video', ['type', 'ram', 'vram', 'heads'], `${memory_mib} MiB`);
    model?.skipRest();
  }
  const resolution = model?.child('resolution');
  if (!resolution) return { memory_mib };
  const [xres, yres] = ['x', 'y'].map((name) => numberAttribute(resolution, name, [1, 16_384]));
  return { memory_mib, properties: properties({ xres, yres }) };
}

export function readVideo(
  devices: ElementReader,
  { isQ35 }: Platform,
): { primary: Unplaced<Video> | undefined; omitted: PciDevice[] } {
  const preferredSlots = [isQ35 ? 1 : 2];
  const all = devices.children('video');
  const [graphics] = devices.children('graphics');
  if (all.length === 0 && graphics) {
    // libvirt adds a Cirrus adapter.
    graphics.adapt('video', [], `${DEFAULT_MIB} MiB`);
    return {
      primary: {
        value: { memory_mib: DEFAULT_MIB },
        pci: {
          element: graphics,
          declaration: { name: 'video', attributes: {} },
          connector: 'conventional',
          preferredSlots,
        },
      },
      omitted: [],
    };
  }
  const typeOf = (video: ElementReader): string | undefined => video.child('model')?.attribute('type');
  for (const video of all) if (typeOf(video) === 'none') video.skipRest();
  const adapters = all.filter((video) => typeOf(video) !== 'none');
  const primary =
    adapters.find((video) => video.child('model')?.choice('primary', YES_NO) === 'yes') ?? adapters[0];
  const others = adapters.filter((video) => video !== primary);
  for (const video of others) video.omit('minor-device');
  return {
    primary: primary && {
      value: readModel(primary),
      pci: { ...readPciDevice(primary, 'conventional'), preferredSlots },
    },
    omitted: others.map((video) => ({
      ...readPciDevice(video, typeOf(video) === 'virtio' ? 'express' : 'conventional'),
      isOmitted: true,
    })),
  };
}
