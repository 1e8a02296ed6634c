import { armedScenarios } from './armed.js';

armedScenarios();
