import { expect, test } from 'vitest';
import { isActionLimitPending } from '../../src/pacemaker/action-limit.js';

const SET = "/cib/configuration/crm_config/cluster_property_set[@id='cib-bootstrap-options']";
const CIB = 'n1 pacemaker-based     [74] (cib_perform_op) \tinfo:';
const LINES = {
  start: 'n1 pacemaker-controld  [83] (main) \tnotice: Starting Pacemaker controller',
  announce:
    'n1 pacemaker-controld  [83] (throttle_send_command) \tinfo: New throttle mode: high load (was undetermined)',
  create: `${CIB} ++ ${SET}:  <nvpair id="cib-bootstrap-options-node-action-limit" name="node-action-limit" value="32"/>`,
  update: `${CIB} +  ${SET}/nvpair[@id='cib-bootstrap-options-node-action-limit']:  @value=40`,
  other: `${CIB} +  ${SET}/nvpair[@id='cib-bootstrap-options-load-threshold']:  @value=0%`,
} as const;

test.for<[(keyof typeof LINES)[], boolean]>([
  [[], false],
  [['start', 'announce', 'other'], false],
  [['start', 'announce', 'create', 'other'], true],
  [['start', 'announce', 'create', 'announce'], false],
  [['announce', 'update'], true],
  [['update'], true],
  [['start', 'create', 'update'], false],
  [['announce', 'update', 'start'], false],
])('after the log entries %j, the limit is pending: %s', ([entries, isPending]) => {
  expect(isActionLimitPending(entries.map((entry) => `${LINES[entry]}\n`).join(''))).toBe(isPending);
});
