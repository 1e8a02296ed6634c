import type { Logger } from 'pino';
import type { ResourcePaths } from '../../common/paths.js';
import type { Launch } from '../../state/launch.js';
import type { StateStore } from '../../state/store.js';
import type { Store } from '../model/store.js';
import type { ClusterReader } from './cluster-reader.js';
import type { OwnAttributes } from './own-attributes.js';

/** What all parts of a supervisor share. */
export interface SupervisorParts {
  readonly launch: Launch;
  readonly paths: ResourcePaths;
  readonly engine_executable: string;
  readonly stateStore: StateStore;
  readonly store: Store;
  readonly cluster: ClusterReader;
  readonly attributes: OwnAttributes;
  readonly log: Logger;
}

/** The parts that a query of the cluster needs. */
export type ReadingParts = {
  readonly launch: Pick<Launch, 'resource' | 'node'>;
  readonly cluster: ClusterReader;
};
