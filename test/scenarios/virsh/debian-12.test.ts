import { defineScenario } from './scenario.js';

defineScenario(undefined);
