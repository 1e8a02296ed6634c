// `pcs resource update` with every parameter.
import fc from 'fast-check';
import { parameterList, type ParameterName } from '../../../src/pacemaker/parameters.js';
import { explicitParameters } from '../../lab/kemari/resource.js';
import { parameterValue, pcs, retryFailedStarts, settle, type Action, type AdminContext } from './action.js';
import { ADDRESSES, DISK_MODE, VALUES, invalidValues } from './parameter-values.js';

type Setting = readonly [name: ParameterName, value: string];

const NAMES = parameterList.map(([name]) => name);

function update(context: AdminContext, settings: readonly Setting[]): Promise<string> {
  const { lab, resource } = context.guest;
  const addresses = explicitParameters(lab, resource)['sync_address'] ?? '';
  const words = settings.map(
    ([name, value]) => `${name}=${value.replace(ADDRESSES, addresses).replace(DISK_MODE, context.disk_mode)}`,
  );
  return pcs(context, `resource update ${resource}`, ...words);
}

/** Updates sync_address, if it is set, after a node or an address has changed. */
export async function updateSyncAddress(context: AdminContext): Promise<void> {
  if ((await parameterValue(context, 'sync_address')) !== '')
    await update(context, [['sync_address', ADDRESSES]]);
}

const lasting = (name: string, settings: readonly Setting[]): Action => ({
  name,
  then: 'stays',
  overlaps: true,
  begin: (context) => update(context, settings),
});

/** Sets a parameter, and restores it once Pacemaker has applied the change. */
function takenBack(kind: string, [name, value]: Setting): Action {
  let before = '';
  return {
    name: `${kind} parameter ${name}=${value}`,
    // A failed host check moves the guest.
    then: name === 'host_scripts' ? 'either' : 'stays',
    // A fault would cost a guest that has no protection.
    ...(name !== 'protect' && { overlaps: true }),
    begin: async (context) => {
      before = await parameterValue(context, name);
      await update(context, [[name, value]]);
    },
    end: async (context) => {
      await settle(context);
      await update(context, [[name, before]]);
      await retryFailedStarts(context);
    },
  };
}

const settingsOf = (name: ParameterName, values: readonly string[] = []) =>
  values.map((value): Setting => [name, value]);

const validChange = (name: ParameterName) =>
  fc.constantFrom(
    ...settingsOf(name, VALUES[name].lasting).map((one) => lasting(`parameter ${one.join('=')}`, [one])),
    ...settingsOf(name, VALUES[name].brief).map((one) => takenBack('brief', one)),
  );

const invalidChange = fc
  .constantFrom(...NAMES.flatMap((name) => settingsOf(name, invalidValues(name))))
  .map((one) => takenBack('invalid', one));

const unusableChange = fc
  .constantFrom(...NAMES.flatMap((name) => settingsOf(name, VALUES[name].unusable)))
  .map((one) => takenBack('unusable', one));

/** The README's command plus disk_mode. */
const DEFAULTS = NAMES.map((name): Setting => [name, name === 'disk_mode' ? DISK_MODE : '']);

/** Gives each parameter its default or a lasting value. */
const manyChanges = fc
  .tuple(...DEFAULTS.map((one) => fc.constantFrom(one, ...settingsOf(one[0], VALUES[one[0]].lasting))))
  .map((settings) => lasting('all parameters changed at once', settings));

export const PARAMETER_ACTIONS: readonly fc.Arbitrary<Action>[] = [
  ...NAMES.map(validChange),
  ...[invalidChange, invalidChange, invalidChange, unusableChange, unusableChange],
  ...[manyChanges, manyChanges, fc.constant(lasting('all parameters reset', DEFAULTS))],
];
