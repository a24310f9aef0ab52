/* The selected rows of a table. Rows that the filter hides cannot be selected.

   const selection = new RowSelection(order, (keys) => {});     called after each change
   selection.keys                     a Set
   selection.set(keys)   selection.clear()
   selection.toggle(key)              also sets the anchor of a range
   selection.extend(key, from)        selects the range from the anchor, or else from `from`
   selection.trim()                   deselects rows that are no longer shown
   selection.isWhole                  all shown rows are selected */

export class RowSelection {
  keys = new Set();
  #anchor = null;
  #order;
  #onChange;

  constructor(order, onChange) {
    this.#order = order;
    this.#onChange = onChange;
  }

  get isWhole() {
    return this.keys.size > 0 && this.keys.size === this.#order.keys.length;
  }

  set(keys) {
    this.keys = new Set([...keys].filter((key) => this.#order.has(key)));
    this.#onChange(this.keys);
  }

  clear() {
    if (this.keys.size) this.set([]);
  }

  toggle(key) {
    if (!this.keys.delete(key)) this.keys.add(key);
    this.#anchor = key;
    this.#onChange(this.keys);
  }

  extend(key, from = null) {
    this.#anchor ??= from;
    if (this.#anchor === null || !this.#order.has(this.#anchor)) return this.toggle(key);
    const ends = [this.#order.indexOf(this.#anchor), this.#order.indexOf(key)].sort((a, b) => a - b);
    for (const each of this.#order.keys.slice(ends[0], ends[1] + 1)) this.keys.add(each);
    return this.#onChange(this.keys);
  }

  trim() {
    if ([...this.keys].some((key) => !this.#order.has(key))) this.set(this.keys);
  }
}
