import { secondVmScenarios } from './second-vm.js';

secondVmScenarios();
