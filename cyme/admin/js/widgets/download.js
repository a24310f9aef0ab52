/* Downloads a text as a file.

   download("w1.log", text, "text/plain") */

import { h } from "../dom.js";

/** The browser has read the blob after this long. */
const KEPT_MS = 10_000;

export function download(name, text, type) {
  const url = URL.createObjectURL(new Blob([text], { type }));
  const anchor = h("a", { href: url, download: name });
  document.body.append(anchor);
  anchor.click();
  anchor.remove();
  setTimeout(() => URL.revokeObjectURL(url), KEPT_MS);
}
