/* The kinds of columns that several tables have. `more` adds or replaces options of a column (table.js). */

import { link } from "../parts.js";

/** The name of a row, as a link to its screen. */
export function nameColumn(address) {
  return {
    id: "name",
    label: "Name",
    head: true,
    value: (row) => row.name,
    render: (row) => link(row.name, address(row)),
  };
}

/** The app of a row, as a link to its screen. */
export function appColumn(href, more = {}) {
  const render = (row) => link(row.app, href("apps", row.app));
  return { id: "app", label: "App", value: (row) => row.app, render, ...more };
}

/** A number, shown as `words(number)`. The first click on the header sorts the largest to the top. */
export function figureColumn(id, label, value, words, more = {}) {
  const text = (row) => words(value(row));
  return { id, label, value, watch: text, render: text, align: "end", first: "down", ...more };
}

/** The buttons of a row. They are drawn once, unless `more` has a value. */
export function actionsColumn(render, more = {}) {
  const header = { label: "", name: "Actions", sortable: false };
  return {
    id: "actions",
    ...header,
    value: () => "",
    render,
    align: "end",
    class: "actions-cell",
    card: "wide",
    ...more,
  };
}
