/* The version, the keyboard shortcuts, and links to other interfaces. */

import { PREFIX } from "../api.js";
import { h } from "../dom.js";
import { facts, link, panel, screenHead } from "../parts.js";
import { showsBranches } from "../screens.js";
import { keyList, keyTable } from "../widgets/key-list.js";

export async function mount(root, /** @type {Context} */ { live, session, href }) {
  // The apps decide which screens have shortcuts.
  if (session.watches) await live.ready;
  root.append(
    screenHead({
      title: "About and keys",
      lead: live.supervises()
        ? "Cyme runs Celery workers: it keeps them running as configured, on every machine of the cluster."
        : "Cyme watches Celery workers that something else runs.",
    }),
    h(
      "div",
      { class: "columns" },
      panel(
        { title: "Keyboard shortcuts" },
        keyList(
          h("h3", {}, "In a table"),
          keyTable([
            ["↑ ↓", "Move between rows"],
            ["Enter", "Open the row"],
            ["Space", "Select the row"],
            ["Shift ↑ ↓", "Select several"],
            ["Ctrl A", "Select all"],
            ["Esc", "Select none"],
          ]),
        ),
      ),
      h(
        "div",
        { class: "stack" },
        panel(
          { title: "This page" },
          facts([
            ["Version", `Cyme ${session.version}`],
            showsBranches() && ["Served by", link(session.branch, href("branches", session.branch))],
            session.broker ? ["Broker", session.broker] : ["Cluster", session.cluster],
            ["You", session.open && !session.isLoggedIn ? "local operator" : `${session.name} (role: ${session.role})`],
          ]),
          showsBranches() &&
            h("p", { class: "footnote" }, "Every branch serves the same page, which shows the whole cluster."),
        ),
        panel(
          { title: "Other interfaces" },
          facts([
            [
              "The HTTP API",
              h("a", { href: `${PREFIX}/openapi.json`, target: "_blank", rel: "noopener" }, "OpenAPI document"),
            ],
            ["Metrics", h("a", { href: `${PREFIX}/metrics`, target: "_blank", rel: "noopener" }, "For Prometheus")],
            [
              "Dashboard",
              h(
                "a",
                { href: `${PREFIX}/metrics/dashboard/`, target: "_blank", rel: "noopener" },
                "For Grafana, as JSON",
              ),
            ],
            ["The command line", h("code", {}, "cyme --help")],
          ]),
        ),
        panel(
          { title: "Data in this browser" },
          h(
            "p",
            {},
            "If you log in, the browser stores a session cookie. The session ends after 8 idle hours, or after 7 " +
              "days. The browser also stores your theme. The page loads nothing from other servers.",
          ),
        ),
      ),
    ),
  );
}
