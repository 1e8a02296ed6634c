import { armedScenarios } from '../busy/armed.js';

armedScenarios('trixie');
