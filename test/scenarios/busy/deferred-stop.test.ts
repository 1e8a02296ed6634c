import { deferredStopScenarios } from './deferred-stop.js';

deferredStopScenarios();
