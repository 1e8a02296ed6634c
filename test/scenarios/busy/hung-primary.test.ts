import { hungPrimaryScenarios } from './hung-primary.js';

hungPrimaryScenarios();
