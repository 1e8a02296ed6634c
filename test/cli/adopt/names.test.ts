import { expect, test } from 'vitest';
import { resourceToAdopt, resourceToRelease } from '../../../src/cli/adopt/names.js';

const ENV = { KEMARI_RUN_DIR: '/nonexistent', KEMARI_STATE_DIR: '/nonexistent' };

test.each(['vm1', '101', '101 Web.example.org', 'k8s-master', 'db-clone', 'web:2'])(
  'release accepts the name %s as soon as adopt has saved the definition',
  (name) => {
    const resource = resourceToAdopt(name);
    expect(resourceToRelease(name, ENV, (path) => path === `/etc/kemari/libvirt/${resource}.xml`)).toBe(
      resource,
    );
  },
);

test.each(['vm1-clone', 'vm1:0'])('release accepts %s for vm1', (name) => {
  expect(resourceToRelease(name, ENV, () => false)).toBe('vm1');
});
