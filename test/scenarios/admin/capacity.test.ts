import { capacityScenarios } from './capacity.js';

capacityScenarios();
