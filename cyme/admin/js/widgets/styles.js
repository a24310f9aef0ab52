/* The page's own style sheet is part of every first load, so a screen with many styles brings its own.

   await styled("workflow")     css/workflow.css applies, or could not be loaded */

import { h } from "../dom.js";

const sheets = new Map();

export function styled(name) {
  if (!sheets.has(name)) {
    const href = new URL(`../../css/${name}.css`, import.meta.url);
    const load = (done) => document.head.append(h("link", { rel: "stylesheet", href, onload: done, onerror: done }));
    sheets.set(name, new Promise(load));
  }
  return sheets.get(name);
}
