import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { parseCib } from './cib.js';
import { parseScore } from './resource-settings.js';
import { tool } from './tools.js';

/**
 * The scheduler's final promotion score on each node that has an instance, with all constraints applied. It never promotes
 * a node with a negative one.
 * @throws AgentError if the cluster does not answer
 */
export async function promotionScores(resource: string): Promise<ReadonlyMap<string, number>> {
  const args = ['--live-check', '--show-scores', '--output-as=xml'];
  const output = await tool('crm_simulate', args, limits.cib_bytes, limits.whole_cib_ms);
  return readPromotionScores(parseCib(output, 'crm_simulate'), resource);
}

/** Pure. */
export function readPromotionScores(output: Element, resource: string): ReadonlyMap<string, number> {
  const pairs = descendants(output, 'promotion_score').flatMap(({ attributes }): [string, number][] => {
    const node = attributes.get('node');
    const isInstance = attributes.get('id')?.replace(/:\d+$/, '') === resource;
    return isInstance && node !== undefined ? [[node, parseScore(attributes.get('score'))]] : [];
  });
  return new Map(pairs);
}
