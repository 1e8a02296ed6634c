import { testSitePower } from './site-power.js';

testSitePower('xfs');
