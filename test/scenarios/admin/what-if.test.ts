// The questions to the scheduler, on CIB files.
import { attributeHazardTests } from './attribute-hazards.js';
import { exclusionTests } from './exclusions.js';
import { utilizationTests } from './utilization.js';

attributeHazardTests();
exclusionTests();
utilizationTests();
