import { capacityScenarios } from '../admin/capacity.js';

capacityScenarios('trixie');
