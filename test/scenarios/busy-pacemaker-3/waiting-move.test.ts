import { waitingMoveScenarios } from '../busy/waiting-move.js';

waitingMoveScenarios('trixie');
