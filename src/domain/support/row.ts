/** A row of the support table. */
export interface Row {
  /**
   * The elements and attributes that belong to this row unless a reader consumes them. Paths are separated by white
   * space and start below <domain>. `@name` is an attribute, `*` is any name, and `{a,b}` lists alternatives.
   */
  readonly paths?: string;
  /** The XML that a reader assigns to this row, as Markdown for the reference page. */
  readonly xml?: string;
}

/** The reader accepts the paths of a supported row without a notice. */
export interface SupportedRow extends Row {
  readonly details: string;
}

export interface AdaptedRow extends Row {
  /** The text of the notice. */
  readonly effect: string;
}

export interface RefusedRow extends Row {
  readonly consequence: string;
  readonly remedy: string;
  /** Removing the setting is the remedy, so `kemari import --drop` can apply it. */
  readonly isDroppable?: true;
}
