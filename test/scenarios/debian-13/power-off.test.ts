import { powerOffScenarios } from '../admin/power-off.js';

powerOffScenarios('trixie');
