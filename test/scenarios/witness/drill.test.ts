import { drillScenarios } from './drill.js';

drillScenarios();
