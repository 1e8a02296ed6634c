import { powerOffScenarios } from './power-off.js';

powerOffScenarios();
