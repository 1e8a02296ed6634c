import { deferredStopScenarios } from '../busy/deferred-stop.js';

deferredStopScenarios('trixie');
