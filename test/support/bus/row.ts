/** Like the row of an ORM: an own property has every column, and `toJSON` hides one. */
export class Row {
  readonly columns = { type: 'invited', data: 'Ann', path: 'team', token: 'HIDDEN' }

  get type() {
    return this.columns.type
  }

  get data() {
    return this.columns.data
  }

  toJSON() {
    const { token, ...shown } = this.columns
    return { id: 77, ...shown }
  }
}

export const SHOWN = { v: 1, type: 'invited', data: 'Ann', path: 'team' }
