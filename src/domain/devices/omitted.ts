// PCI devices that the guest does not get. They keep their addresses, so that no other device moves.
import type { ElementReader } from '../element-reader.js';
import { readPciDevice, readVirtioDevice, VIRTIO_MODELS, type PciDevice } from '../pci/device.js';
import type { Platform } from '../platform.js';

const PCI_SOUND_MODELS = ['ich6', 'ich7', 'ich9', 'ac97', 'es1370', 'virtio'];
/** The slot of the audio controller in a physical ICH9. */
const ICH9_SOUND_SLOT = 0x1b;

export function readSoundCards(devices: ElementReader, { isQ35 }: Platform): PciDevice[] {
  for (const audio of devices.children('audio')) {
    if (audio.attribute('type') !== 'none') audio.adapt('sound', ['type']);
    audio.skipRest();
  }
  return devices.children('sound').flatMap((sound) => {
    const model = sound.attribute('model') ?? '';
    sound.omit('sound', ['model']);
    if (!PCI_SOUND_MODELS.includes(model)) return [];
    const preferredSlots = isQ35 && model === 'ich9' ? [ICH9_SOUND_SLOT] : [];
    return [
      {
        ...readPciDevice(sound, model === 'virtio' ? 'express' : 'conventional'),
        preferredSlots,
        isOmitted: true,
      },
    ];
  });
}

export function readBalloons(devices: ElementReader): PciDevice[] {
  const balloons = devices.children('memballoon');
  // libvirt adds a balloon by default.
  if (balloons.length === 0) return [{ element: devices, connector: 'express', isOmitted: true }];
  return balloons.flatMap((balloon) => {
    const model = balloon.choice('model', [...VIRTIO_MODELS, 'none']);
    balloon.skipRest();
    if (model === 'none') return [];
    balloon.adapt('balloon', ['model']);
    return [{ ...readVirtioDevice(balloon, model), isOmitted: true }];
  });
}
