// The questions to the scheduler of Pacemaker 3.0, on CIB files.
import { attributeHazardTests } from '../admin/attribute-hazards.js';
import { exclusionTests } from '../admin/exclusions.js';
import { utilizationTests } from '../admin/utilization.js';

attributeHazardTests('trixie');
exclusionTests('trixie');
utilizationTests('trixie');
