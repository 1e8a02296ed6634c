// The metrics of npm run bench -- --xen.
import type { Field } from '../report/fields.js';

export const XEN_FIELD_NAMES = ['xen_pause_ratio', 'xen_pv_pause_ratio'] as const;

export const XEN_FIELDS: readonly Field[] = [
  {
    name: 'xen_pause_ratio',
    title: 'pause of a guest with nopv',
    unit: '× xl remus',
    measure: 'xen-pause',
    target: { most: 0.25 },
  },
  {
    name: 'xen_pv_pause_ratio',
    title: 'pause of a guest with PV drivers',
    unit: '× xl remus',
    measure: 'xen-pv-pause',
    target: { most: 1 },
  },
];
