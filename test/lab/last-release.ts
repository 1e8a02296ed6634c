// The build of the last release, which the upgrade tests and several benchmarks use.

export const LAST_RELEASE = '0.8.0';
/** Relative to the project. */
export const LAST_RELEASE_DIR = `cache/previous-release/${LAST_RELEASE}`;
/** Creates `LAST_RELEASE_DIR`. */
export const LAST_RELEASE_SCRIPT = 'test/scenarios/upgrade/build-previous.sh';
