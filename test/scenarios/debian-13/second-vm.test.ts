import { secondVmScenarios } from '../witness/second-vm.js';

secondVmScenarios('trixie');
