import { steeringScenarios } from '../busy/steering.js';

steeringScenarios('trixie');
