import { hungPrimaryScenarios } from '../busy/hung-primary.js';

hungPrimaryScenarios('trixie');
