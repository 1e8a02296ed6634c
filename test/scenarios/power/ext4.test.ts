import { testSitePower } from './site-power.js';

testSitePower('ext4');
