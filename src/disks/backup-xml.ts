import { readFile } from 'node:fs/promises';
import { decodeXml, findAll } from '../common/xml.js';
import { parseDomain } from '../domain/read-domain.js';

/**
 * The domain XML as a backup stores it. A display password is replaced by an empty one, which closes the display.
 * @throws AgentError bad-config
 */
export async function readXmlForBackup(path: string): Promise<Buffer> {
  const bytes = await readFile(path);
  const document = parseDomain(decodeXml(bytes), path);
  const displays = findAll(document.root, 'devices/graphics').filter(({ attributes }) =>
    attributes.get('passwd'),
  );
  for (const display of displays) display.setAttribute('passwd', '');
  return displays.length === 0 ? bytes : Buffer.from(document.toString());
}
