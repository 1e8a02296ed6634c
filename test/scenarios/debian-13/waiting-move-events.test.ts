import { waitingMoveEvents } from '../busy/waiting-move-events.js';

waitingMoveEvents('trixie');
