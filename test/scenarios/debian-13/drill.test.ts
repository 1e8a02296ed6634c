import { drillScenarios } from '../witness/drill.js';

drillScenarios('trixie');
