/** A notice or a refusal about one element or attribute of the domain XML. */
export interface Finding {
  readonly line: number;
  /** One printable line of bounded length. */
  readonly text: string;
  /** The row of the support table. A malformed value has none. */
  readonly feature?: string;
}

export interface Refusal extends Finding {
  /** Removes the setting from the document. Present if `kemari import --drop FEATURE` applies. */
  readonly drop?: () => void;
}

export interface Findings {
  readonly refusals: Refusal[];
  readonly notices: Finding[];
}
