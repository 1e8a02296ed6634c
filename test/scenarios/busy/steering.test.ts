import { steeringScenarios } from './steering.js';

steeringScenarios();
