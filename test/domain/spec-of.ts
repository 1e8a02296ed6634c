import * as v from 'valibot';
import { pathsOf } from '../../src/common/paths.js';
import { engineSpec, translate, type EngineSpec } from '../../src/config/engine-spec.js';
import type { MachineSpec } from '../../src/config/machine-spec.js';
import type { Vm } from '../../src/domain/vm.js';
import { readParameters } from '../../src/pacemaker/parameters.js';
import { FILE } from './domains.js';
import { readDomain } from '../fixtures/read-domain.js';

/** The engine.json of a resource vm1. */
export function specOf(vm: Vm, paths = pathsOf('vm1', {}), libraryDir = '/usr/lib/kemari'): EngineSpec {
  const values = readParameters({
    OCF_RESKEY_config: FILE,
    OCF_RESKEY_transport: 'plain',
    OCF_RESKEY_disk_mode: 'shared',
  });
  const ends = {
    listen: { address: '127.0.0.1', port: 7900 },
    peers: [{ node: 'n2', address: '127.0.0.2', port: 7900 }],
  };
  return v.parse(engineSpec, translate({ vm, values, node: 'n1', ends, supervisor: [] }, paths, libraryDir));
}

export function machineOf(text: string): MachineSpec {
  return specOf(readDomain(text, FILE)).machine;
}
