import { defineScenario } from './scenario.js';

defineScenario('trixie-clients');
