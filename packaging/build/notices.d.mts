export interface Component {
  readonly name: string;
  readonly version: string;
  /** An SPDX expression. */
  readonly license?: string | null;
  readonly directory: string;
}

export interface CargoMetadata {
  readonly workspace_members: readonly string[];
  readonly packages: readonly {
    readonly id: string;
    readonly name: string;
    readonly version: string;
    readonly license: string | null;
    readonly manifest_path: string;
    readonly targets: readonly { readonly kind: readonly string[] }[];
  }[];
  readonly resolve: {
    readonly nodes: readonly {
      readonly id: string;
      readonly deps: readonly {
        readonly pkg: string;
        readonly dep_kinds: readonly { readonly kind: string | null }[];
      }[];
    }[];
  };
}

export function linkedCrates(metadata: CargoMetadata): Component[];
export function bundledPackages(sources: readonly string[]): Component[];
export function formatNotices(title: string, components: readonly Component[]): string;
export function nodeLicense(executable: string): string | undefined;
export function writeNotices(name: string, text: string): void;
