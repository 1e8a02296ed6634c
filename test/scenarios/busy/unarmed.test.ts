import { unarmedScenarios } from './unarmed.js';

unarmedScenarios();
