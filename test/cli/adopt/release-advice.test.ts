import { expect, test } from 'vitest';
import { findChanges } from '../../../src/cli/adopt/domain-differences.js';
import { describeDefinitionChanges, type DefinitionChanges } from '../../../src/cli/adopt/release-advice.js';
import { parseXml, type Element } from '../../../src/common/xml.js';

const drive = (source: string) =>
  parseXml(`<domain><devices><disk>${source}<target dev='hdc'/></disk></devices></domain>`);
const EJECTED = findChanges(drive(''), drive("<source file='/seed.iso'/>"));
const memory = (size: number): Element => parseXml(`<domain><memory>${size}</memory></domain>`);
const MEMORY = findChanges(memory(2), memory(1));
const OPTION = 'To keep the settings of /config.xml, add --definition /config.xml';
const EDIT = 'To keep the change that kemari media has made to hdc, edit its <source>';

test.each<[string, Partial<DefinitionChanges>, string[]]>([
  ['no change', { changes: [] }, []],
  ['an edit', { changes: MEMORY }, [OPTION]],
  ['an edit, if the option cannot help', { changes: MEMORY, alternative: undefined }, []],
  ['a medium that the domain XML names', { changed_drives: [] }, [OPTION]],
  ['an ejected medium', {}, [`${EDIT} in /saved.xml`]],
  ['a domain that libvirt has', { file: undefined, alternative: undefined }, [`${EDIT} with virsh edit`]],
  ['both', { changes: [...MEMORY, ...EJECTED] }, [OPTION, `${EDIT} in the definition that you use`]],
])('the advice for %s', (_name, changes, advice) => {
  const lines = describeDefinitionChanges({
    ...{ changes: EJECTED, changed_drives: ['hdc'], file: '/saved.xml', alternative: '/config.xml' },
    ...changes,
  });
  expect(lines.filter((line) => line.startsWith('To keep'))).toEqual(advice);
});

test('only a change of an interface warns about the IP addresses', () => {
  const bridged = (bridge: string): Element =>
    parseXml(`<domain><devices><interface><source bridge='${bridge}'/></interface></devices></domain>`);
  const advice = (changes: DefinitionChanges['changes']): string =>
    describeDefinitionChanges({ changes, changed_drives: [], file: undefined, alternative: undefined }).join(
      '\n',
    );
  expect(advice(findChanges(bridged('br0'), bridged('br1')))).toContain('IP addresses');
  expect(advice(MEMORY)).not.toContain('IP addresses');
});
