import { waitingMoveEvents } from './waiting-move-events.js';

waitingMoveEvents();
