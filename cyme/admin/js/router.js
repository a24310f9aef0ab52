/* Addresses of screens: /admin/ is the overview, /admin/<screen>/<params...>?query the others.

   go("instances/w1")                   go(href("events", { app: "foo" }))
   href("instances", "w1")              "/admin/instances/w1"; an object at the end is the query
   go(address, { replace: true })       leaves no entry in the history
   setQuery({ state: "running", q: "" })   changes the query of this screen without mounting it
                                           again; empty values leave it
   current()                            { screen, params, query }

   A screen is a module of screens/: { mount(root, context) } where mount returns the unmount function,
   or a promise of it. context: { params, query, api, live, go, href, setQuery, takeQuery,
   session, setTitle, logIn, signal }. params: the segments after the screen's name, decoded; query:
   URLSearchParams as they were when it was mounted; takeQuery(name): reads and removes a parameter, so that a
   reload does not repeat its action; signal: aborted at unmount. */

import { api, PREFIX } from "./api.js";

const ROOT = `${PREFIX}/admin/`;

let onRoute = (_how) => {};

export function href(screen = "", ...parts) {
  const query = typeof parts.at(-1) === "object" && parts.at(-1) !== null ? parts.pop() : {};
  const path = [screen, ...parts]
    .filter((each) => each !== "")
    .map(encodeURIComponent)
    .join("/");
  return api.url(ROOT + path, query);
}

export function current() {
  const segments = location.pathname.slice(ROOT.length).split("/").filter(Boolean).map(decoded);
  return {
    screen: segments[0] ?? "overview",
    params: segments.slice(1),
    query: new URLSearchParams(location.search),
  };
}

export function go(target, { replace = false } = {}) {
  const path = target.startsWith("/") ? target : ROOT + target;
  if (replace) history.replaceState(null, "", path);
  else if (path !== location.pathname + location.search) history.pushState(null, "", path);
  onRoute({ isBack: false });
}

export function setQuery(changes) {
  const query = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === undefined || value === "" || value === false) query.delete(name);
    else query.set(name, value === true ? "1" : String(value));
  }
  const text = query.toString();
  history.replaceState(null, "", location.pathname + (text ? `?${text}` : ""));
}

/** Calls route at every change of the address. */
export function startRouting(route) {
  onRoute = route;
  addEventListener("popstate", () => route({ isBack: true }));
  document.addEventListener("click", (event) => {
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    if (!link?.href || event.defaultPrevented || event.button !== 0) return;
    if (event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    if (link.target || link.hasAttribute("download") || link.origin !== location.origin) return;
    if (!link.pathname.startsWith(ROOT) || link.pathname.startsWith(`${ROOT}static/`)) return;
    if (link.hash && link.pathname === location.pathname) return;
    event.preventDefault();
    go(link.pathname + link.search);
  });
}

function decoded(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
