import { unarmedScenarios } from '../busy/unarmed.js';

unarmedScenarios('trixie');
