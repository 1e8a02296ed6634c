import { reconnectScenarios } from './reconnect.js';

reconnectScenarios();
