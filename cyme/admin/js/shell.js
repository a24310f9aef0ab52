/* The frame of every screen: the navigation, the user and the branch, the state of the stream, and
   the element in which screens are mounted. */

import { api } from "./api.js";
import { nextTheme, themeSwitch } from "./appearance.js";
import { fill, h, icon, on, refill, write } from "./dom.js";
import { plural } from "./format.js";
import { addKey, shown } from "./keys.js";
import { live } from "./live.js";
import { loadCommandsBy, openPalette } from "./palette.js";
import { badge, button, failed, iconButton, logo, refreshTimes } from "./parts.js";
import { current, go, href, setQuery, startRouting } from "./router.js";
import { screenNamed, shownScreens } from "./screens.js";
import { session } from "./session.js";
import { toast } from "./toast.js";

const REFRESH_MS = 5_000;
/** A shorter gap in the stream shows no banner. */
const LOST_FOR_MS = 1_500;

const APPS_NAMED_MAX = 3;

const CONNECTION = {
  connecting: ["Connecting", "info"],
  live: ["Live", "ok"],
  polling: ["Every 5 s", "warn"],
  lost: ["Reconnecting", "warn"],
};

let isRouting = false;

export class Shell {
  #root;
  #actions;
  #removers = [];
  #unmount = null;
  #gone = null;
  #navigation = 0;
  #positions = new Map();
  #bannerTimer = 0;
  #screenKeys = [];
  #screenTitle = "";

  constructor(root, actions) {
    this.#root = root;
    this.#actions = actions;
  }

  start() {
    this.#build();
    this.#keys();
    this.#showPlace();
    for (const store of [live.apps, live.instances, live.branches])
      this.#removers.push(store.subscribe(() => this.#showPlace()));
    let commands = null;
    loadCommandsBy(() => (commands ??= this.#addCommands()));
    this.#removers.push(live.status.subscribe((status) => this.#showStatus(status)));
    this.#removers.push(live.vitals.subscribe((vitals) => this.#showAlerts(vitals)));
    const timer = setInterval(refreshTimes, REFRESH_MS);
    this.#removers.push(() => clearInterval(timer));
    this.#showStatus(live.status.get());
    if (!isRouting) startRouting((how) => route(how));
    isRouting = true;
    route = (how) => void this.#show(how);
    void this.#show({ isFirst: true });
  }

  stop() {
    route = () => {};
    clearTimeout(this.#bannerTimer);
    this.#takeDown();
    for (const remove of [...this.#removers.splice(0), ...this.#screenKeys]) remove();
    fill(this.#root);
  }

  // --- building ----------------------------------------------------------------------------------

  #build() {
    this.connection = badge("Connecting", "info");
    this.alerts = h("span", { class: "nav-count", hidden: true });
    this.banner = h("div", { class: "banner", role: "status", hidden: true });
    this.main = h("main", { id: "main", class: "main", tabindex: "-1", dataset: { scroll: "" } });
    this.nav = h("nav", { id: "nav", class: "nav", aria: { label: "Screens" } });
    this.where = h("div", { class: "where" });
    this.menu = iconButton(
      "Menu",
      "menu",
      () => this.#drawer(!this.#root.firstElementChild.hasAttribute("data-drawer")),
      { class: "icon-button menu-button", aria: { label: "Menu", expanded: "false", controls: "side" } },
    );
    const bar = h(
      "header",
      { class: "topbar" },
      this.menu,
      h("a", { class: "brand small", href: href(), aria: { label: "Cyme, overview" } }, logo()),
      this.where,
      h(
        "button",
        { type: "button", class: "find", onclick: () => openPalette(), aria: { keyshortcuts: "Control+K Meta+K" } },
        icon("search"),
        h("span", {}, "Find anything"),
        h("kbd", { aria: { hidden: "true" } }, shown("mod+k")),
      ),
      this.connection,
      this.#who(),
    );
    const side = h(
      "aside",
      { class: "side", id: "side", aria: { label: "Cyme" } },
      h("a", { class: "brand", href: href() }, logo(), h("span", {}, "Cyme")),
      this.nav,
      h("div", { class: "side-foot" }, themeSwitch(), h("span", { class: "version" }, `Cyme ${session.version}`)),
    );
    const readOnly =
      Boolean(session.readOnly) &&
      h("p", { class: "banner read-only", role: "status" }, `This page is read-only. ${session.readOnly}`);
    fill(
      this.#root,
      h(
        "div",
        { class: "shell" },
        h("a", { class: "skip", href: "#main", onclick: (event) => this.#skip(event) }, "Skip to the screen"),
        side,
        h("div", { class: "scrim", onclick: () => this.#drawer(false) }),
        h("div", { class: "body" }, bar, readOnly, this.banner, this.main),
      ),
    );
    this.side = side;
    side.addEventListener("keydown", (event) => event.key === "Escape" && this.#drawer(false));
  }

  /** Shows the names and the screens that depend on the apps. */
  #showPlace() {
    const [wide, narrow] = place();
    refill(this.where, [wide, narrow], () => [
      h("span", { class: "where-cluster", title: session.broker || "The cluster" }, wide),
      h("span", { class: "where-branch", title: session.broker ? narrow : "The branch that serves this page" }, narrow),
    ]);
    // The column "app" of a table says nothing where there is one app.
    this.main.dataset.absent = live.apps.size < 2 ? "app" : "";
    this.#title(this.#screenTitle);
    const screens = shownScreens();
    refill(this.nav, screens, () => {
      for (const remove of this.#screenKeys) remove();
      this.#screenKeys = screens.map((screen) =>
        addKey(`g ${screen.key}`, screen.label, () => go(addressOf(screen)), { group: "Go to" }),
      );
      return this.#links(screens);
    });
    this.#markScreen();
  }

  #markScreen() {
    for (const each of this.nav.querySelectorAll(".nav-link")) {
      if (each.dataset.screen === current().screen) each.setAttribute("aria-current", "page");
      else each.removeAttribute("aria-current");
    }
  }

  #links(/** @type {PageScreen[]} */ screens) {
    const groups = [...new Set(screens.map((screen) => screen.group))];
    return groups.map((group) => [
      h("h2", { class: "nav-group" }, group),
      h(
        "ul",
        {},
        screens
          .filter((screen) => screen.group === group)
          .map((screen) =>
            h(
              "li",
              {},
              h(
                "a",
                {
                  class: "nav-link",
                  href: addressOf(screen),
                  dataset: { screen: screen.name },
                },
                icon(screen.icon),
                h("span", {}, screen.label),
                screen.name === "overview" && this.alerts,
              ),
            ),
          ),
      ),
    ]);
  }

  #who() {
    const { label } = session;
    const node = h(
      "details",
      {
        class: "who",
        onkeydown: (event) => closeOnEscape(event),
        onfocusout: ({ relatedTarget }) => relatedTarget && !node.contains(relatedTarget) && (node.open = false),
      },
      h(
        "summary",
        { aria: { label: `${label}, ${session.role}` } },
        icon("user"),
        h("span", { class: "who-name" }, label),
      ),
      h(
        "div",
        { class: "who-menu" },
        h("p", {}, h("strong", {}, label), h("span", { class: "quiet" }, ` ${session.role}`)),
        Boolean(session.app) && h("p", { class: "quiet" }, `This token shows only the app ${session.app}.`),
        session.open &&
          !session.isLoggedIn &&
          h(
            "p",
            { class: "quiet" },
            "Cyme treats its own user and root as operators. " +
              "Log in as an administrator to choose code and create tokens.",
          ),
        session.isLoggedIn
          ? button("Log out", { icon: "out", run: () => this.#actions.onLogOut() })
          : button("Log in with a token", { icon: "tokens", run: () => this.#actions.onLogIn({ canGoBack: true }) }),
        button("Shortcuts", { icon: "keyboard", kind: "quiet", run: () => this.#help() }),
      ),
    );
    this.#removers.push(
      on(document, "click", ({ target }) => {
        if (!node.querySelector("summary").contains(target) && !target.closest?.(".who-menu p")) node.open = false;
      }),
    );
    return node;
  }

  async #addCommands() {
    const { addEverything } = await import("./commands.js");
    this.#removers.push(addEverything({ session, actions: this.#actions, help: () => this.#help() }));
  }

  #keys() {
    const add = (keys, label, run) => this.#removers.push(addKey(keys, label, run));
    add("mod+k", "Find anything", () => openPalette());
    add("/", "Search on this screen", () => this.#search());
    add("j", "Go to the first row of the list", () => focusFirstRow(this.main));
    this.#removers.push(
      on(this.main, "keydown", (event) => {
        const isAbove = event.target.matches("[data-search], h1");
        if (event.key === "ArrowDown" && isAbove && focusFirstRow(this.main)) event.preventDefault();
      }),
    );
    add("?", "Show keyboard shortcuts", () => this.#help());
    add("g d", "Switch the theme", () => toast(nextTheme(), { kind: "info", timeoutMs: 1500 }));
  }

  // --- screens -----------------------------------------------------------------------------------

  async #show({ isFirst = false, isBack = false }) {
    const { screen: name, params, query } = current();
    const navigation = ++this.#navigation;
    this.#takeDown();
    // A dialog belongs to the screen that opened it.
    for (const dialog of document.querySelectorAll("dialog")) dialog.close();
    this.#drawer(false);
    const screen = screenNamed(name);
    this.#markScreen();
    this.main.setAttribute("aria-busy", "true");
    const root = h("div", { class: "screen", dataset: { screen: name } });
    this.#title(screen?.label ?? "Not found");
    let module;
    try {
      module = screen ? await screen.load() : await import("./screens/missing.js");
      if (navigation !== this.#navigation) return;
      fill(this.main, root);
      await this.#mount(module, root, { params, query }, navigation);
    } catch (error) {
      if (navigation !== this.#navigation || error.name === "AbortError") return;
      // After an upgrade of the branch, the page may mix old and new modules, so reload it.
      if (!isFirst && (await api.get("/admin/session/").catch(() => null))) return void location.reload();
      console.error(`The screen ${name} failed`, error);
      fill(
        this.main,
        broken(error, name, () => void this.#show({})),
      );
    }
    if (navigation !== this.#navigation) return;
    this.main.removeAttribute("aria-busy");
    this.main.scrollTop = isBack ? (this.#positions.get(location.pathname + location.search) ?? 0) : 0;
    if (!isFirst && !this.main.contains(document.activeElement))
      (this.main.querySelector("h1") ?? this.main).focus({ preventScroll: true });
  }

  async #mount(module, root, address, navigation) {
    const gone = new AbortController();
    this.#gone = gone;
    const unmount = await module.mount(root, {
      ...address,
      api,
      live,
      go,
      href,
      session,
      setQuery: (changes) => this.#setQuery(changes),
      takeQuery: (name) => {
        this.#setQuery({ [name]: "" });
        return address.query.get(name);
      },
      setTitle: (title) => this.#title(title),
      logIn: () => this.#actions.onLogIn({ canGoBack: true }),
      signal: gone.signal,
    });
    if (navigation === this.#navigation) this.#unmount = unmount;
    else unmount?.();
  }

  #setQuery(changes) {
    setQuery(changes);
    this.#at = location.pathname + location.search;
  }

  #takeDown() {
    this.#positions.set(this.#at, this.main?.scrollTop ?? 0);
    this.#at = location.pathname + location.search;
    this.#gone?.abort();
    this.#gone = null;
    const unmount = this.#unmount;
    this.#unmount = null;
    try {
      unmount?.();
    } catch (error) {
      console.error("A screen did not go well", error);
    }
  }

  #at = "";

  #title(title) {
    const [wide, narrow] = place();
    this.#screenTitle = title;
    document.title = [title, narrow, session.broker && wide, "Cyme"].filter(Boolean).join(" · ");
  }

  // --- helpers -----------------------------------------------------------------------------------

  #skip(event) {
    event.preventDefault();
    this.main.focus();
  }

  #search() {
    const input = this.main.querySelector("[data-search]");
    if (input) {
      input.focus();
      input.select();
    } else openPalette();
  }

  #drawer(isOpen) {
    const shell = this.#root.firstElementChild;
    if (!shell || shell.hasAttribute("data-drawer") === isOpen) return;
    shell.toggleAttribute("data-drawer", isOpen);
    this.menu.setAttribute("aria-expanded", String(isOpen));
    if (isOpen) this.side.querySelector("a, button")?.focus();
    else this.menu.focus();
  }

  #showStatus(status) {
    const [word, tone] = CONNECTION[status];
    const fresh = badge(word, tone, STATUS_HINTS[status]);
    fresh.classList.add("connection");
    this.connection.replaceWith(fresh);
    this.connection = fresh;
    clearTimeout(this.#bannerTimer);
    if (status !== "lost") {
      this.banner.hidden = true;
      return;
    }
    this.#bannerTimer = setTimeout(() => {
      this.banner.hidden = false;
      fill(
        this.banner,
        icon("warn"),
        h(
          "p",
          {},
          h("strong", {}, `${session.broker ? "The watch" : `Branch ${session.branch}`} does not answer. `),
          "The page shows the last data that it received. The workers keep running. " +
            "The page reconnects automatically.",
        ),
        this.#others(),
      );
    }, LOST_FOR_MS);
  }

  #others() {
    const others = live.branches
      .all()
      .filter((branch) => branch.id !== session.branch && branch.url && branch.state === "alive");
    return others.length
      ? h("a", { class: "button small", href: `${others[0].url}/admin/`, rel: "noopener" }, `Open ${others[0].id}`)
      : null;
  }

  #showAlerts(/** @type {Schema.ClusterVitalsReply} */ vitals) {
    const number = vitals?.alerts?.filter((alert) => alert.holds !== false && !alert.is_muted).length ?? 0;
    this.alerts.hidden = number === 0;
    write(this.alerts, number);
    this.alerts.setAttribute("title", plural(number, "alert"));
  }

  async #help() {
    const { openDialog } = await import("./widgets/dialog.js");
    const { keyList } = await import("./widgets/key-list.js");
    openDialog({ title: "Keyboard shortcuts", size: "large", body: keyList() });
  }
}

const STATUS_HINTS = {
  connecting: "The page is connecting to the event stream.",
  live: "The page receives changes as they happen.",
  polling: "The event stream is not available, so the page polls every few seconds.",
  lost: "Cyme does not answer. The page keeps trying.",
};

let route = (_how) => {};

const addressOf = (/** @type {PageScreen} */ screen) => href(screen.name === "overview" ? "" : screen.name);

/** Returns the cluster and the branch, or the broker and the apps of a watch. */
function place() {
  if (!session.broker) return [session.cluster, session.branch];
  const apps = live.apps.all().map((row) => row.name);
  const named = apps.sort().slice(0, APPS_NAMED_MAX).join(", ") || session.app || session.watches;
  return [session.broker, apps.length > APPS_NAMED_MAX ? `${named}, …` : named];
}

/** Returns whether the screen has a row. */
function focusFirstRow(screen) {
  const row = screen.querySelector("tbody tr[tabindex]") ?? screen.querySelector("tbody th a");
  row?.focus();
  return Boolean(row);
}

function broken(error, name, retry) {
  return h(
    "div",
    { class: "screen" },
    h("h1", { tabindex: "-1" }, "This screen failed"),
    h("p", { class: "lead" }, `The screen “${name}” had an error. The other screens still work.`),
    failed(error, retry),
  );
}

function closeOnEscape(event) {
  if (event.key !== "Escape" || !event.currentTarget.open) return;
  event.currentTarget.open = false;
  event.currentTarget.querySelector("summary").focus();
  event.stopPropagation();
}
