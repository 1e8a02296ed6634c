import {
  journalReport,
  oldPrimary,
  type JournalReport,
  type OldPrimary,
} from '../../state/journal-attributes.js';
import { JsonAttribute } from '../boot/attributes.js';

export const journalAttribute = new JsonAttribute<JournalReport>('journal', journalReport);
export const oldPrimaryAttribute = new JsonAttribute<OldPrimary>('old_primary', oldPrimary);
