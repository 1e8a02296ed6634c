/** What a UEFI variable store holds, from least to most valuable. `template` includes a missing or blank file. */
export const NVRAM_CONTENTS = ['template', 'variables', 'boot-entries'] as const;
