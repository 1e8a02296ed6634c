import type { ElementReader } from '../element-reader.js';
import { readVirtioDevice, VIRTIO_MODELS } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import { numberAttribute, requiredNumber } from '../values.js';
import type { Rng } from '../vm.js';

const RATE_BYTES_MAX = 1 << 20;
const PERIOD_MS_MAX = 3_600_000;
/** libvirt's default. */
const PERIOD_MS = 1000;

function readBackend(backend: ElementReader): Rng['source'] {
  const model = backend.attribute('model');
  if (model === 'builtin') return model;
  const path = model === 'random' ? backend.text() : undefined;
  if (path === '/dev/random') return 'random';
  if (path !== '/dev/urandom' && path !== '') {
    backend.refuse('rng-backend', ['model']);
    backend.skipRest();
  }
  return 'urandom';
}

export function readRng(rng: ElementReader | undefined): Unplaced<Rng> | undefined {
  if (!rng) return undefined;
  const rate = rng.child('rate');
  const backend = rng.requiredChild('backend', "<backend model='random'>/dev/urandom</backend>");
  return {
    pci: readVirtioDevice(rng, rng.choice('model', VIRTIO_MODELS)),
    value: {
      source: backend ? readBackend(backend) : 'urandom',
      rate: rate && {
        bytes: requiredNumber(rate, 'bytes', [1, RATE_BYTES_MAX], 1024) ?? 0,
        period_ms: numberAttribute(rate, 'period', [1, PERIOD_MS_MAX]) ?? PERIOD_MS,
      },
    },
  };
}
