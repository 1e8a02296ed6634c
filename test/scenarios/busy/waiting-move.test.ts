import { waitingMoveScenarios } from './waiting-move.js';

waitingMoveScenarios();
