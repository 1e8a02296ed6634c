import { reconnectScenarios } from '../admin/reconnect.js';

reconnectScenarios('trixie');
