// Sets of unparsed parameter values. Unlike parsed values, they can be stored, published and merged. Pure.
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { parameterList, readParameters, type ParameterName, type ParameterValues } from './parameters.js';

/** A parameter that is missing or empty has its default value. */
export type ParameterTexts = Readonly<Partial<Record<string, string>>>;

export const parameterNames: readonly ParameterName[] = parameterList.map(([name]) => name);
export const coldBootNames: readonly ParameterName[] = parameterList
  .filter(([, { needs_cold_boot }]) => needs_cold_boot === true)
  .map(([name]) => name);

export function textsOf(env: Environment): ParameterTexts {
  const entries = parameterNames.map((name) => [name, (env[`OCF_RESKEY_${name}`] ?? '').trim()] as const);
  return Object.fromEntries(entries.filter(([, text]) => text !== ''));
}

/** Returns the named parameters. Defaults become empty texts, so that the result overrides in a merge. */
export function pickTexts(texts: ParameterTexts, names: readonly string[]): ParameterTexts {
  return Object.fromEntries(names.map((name) => [name, texts[name] ?? '']));
}

/** Replaces all parameters in an environment. */
export function withTexts(env: Environment, texts: ParameterTexts): Environment {
  return { ...env, ...Object.fromEntries(parameterNames.map((name) => [`OCF_RESKEY_${name}`, texts[name]])) };
}

/** @throws AgentError bad-parameter */
export function valuesOf(resource: string, texts: ParameterTexts): ParameterValues {
  return readParameters(withTexts({ OCF_RESOURCE_INSTANCE: resource }, texts));
}

/** Returns why the text of a parameter cannot be parsed, if it cannot. */
export function syntaxError(name: ParameterName, texts: ParameterTexts): string | undefined {
  try {
    valuesOf('', pickTexts(texts, [name]));
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}

/** Lists the parameters among `names` whose values differ. Two spellings of one value do not differ. */
export function differingNames(
  resource: string,
  names: readonly ParameterName[],
  one: ParameterTexts,
  other: ParameterTexts,
): ParameterName[] {
  return names.filter((name) => {
    if ((one[name] ?? '') === (other[name] ?? '')) return false;
    if (syntaxError(name, one) !== undefined || syntaxError(name, other) !== undefined) return true;
    const [first, second] = [one, other].map((texts) => valuesOf(resource, pickTexts(texts, [name])));
    return !isDeepStrictEqual(first, second);
  });
}
