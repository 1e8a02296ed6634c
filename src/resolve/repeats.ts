import type { Element } from '../common/xml.js';
import { repeatedElements } from '../domain/read-domain.js';
import type { Resolution } from './resolution.js';

/** Runs before the other resolvers. They edit only the first element, which would then differ from its duplicate. */
export function removeRepeats(domain: Element, result: Resolution): void {
  for (const element of repeatedElements(domain)) {
    element.remove();
    result.changed(element, `removed <${element.name}>, because it repeats an equal element`);
  }
}
