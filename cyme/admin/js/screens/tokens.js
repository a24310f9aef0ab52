/* Creates and revokes the tokens of the cluster. A token's secret is shown once. */

import { confirm, field, openDialog } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { badge, button, code, empty, failed, notice, screenHead, time } from "../parts.js";
import { showsBranches } from "../screens.js";
import { createTable } from "../table/table.js";
import { tally } from "../table/table-bars.js";
import { toast } from "../toast.js";
import { poll } from "../widgets/waiting.js";

const ROLES = [
  ["viewer", "viewer: read-only"],
  ["support", "support: also reads arguments and results"],
  ["operator", "operator: also makes changes"],
  ["admin", "admin: also code and tokens"],
];
const RANK = { viewer: 1, support: 2, operator: 3, admin: 4 };
const TONES = { viewer: "idle", support: "idle", operator: "info", admin: "warn" };

const LOOK_MS = 10_000;

export async function mount(root, /** @type {Context} */ context) {
  const { live, session, signal } = context;
  if (!session.may("admin") || session.app) {
    root.append(
      screenHead({ title: "Tokens", lead: "Tokens control access to Cyme." }),
      empty({
        icon: "tokens",
        title: "Only administrators manage tokens",
        body: h(
          "p",
          {},
          session.isLoggedIn
            ? `Your token has the role ${session.role}${session.app && ` in the app ${session.app} alone`}. `
            : `You ${session.open ? "are the local operator" : `have the role ${session.role}`}. `,
          "Log in with an admin token. At its first start, Cyme wrote one into ",
          h("code", {}, "admin.token"),
          " in its directory. On that machine, ",
          h("code", {}, "cyme context show"),
          " prints the path.",
        ),
        actions: [button("Log in with a token", { icon: "tokens", kind: "primary", run: context.logIn })],
      }),
    );
    return undefined;
  }
  await live.ready;
  if (signal.aborted) return undefined;
  const screen = new TokensScreen(root, context);
  screen.start();
  return () => screen.stop();
}

class TokensScreen {
  /** @type {Context} */
  #context;
  #root;
  #missing = h("span", { class: "quiet" });
  #problem = null;
  #generation = 0;

  constructor(root, /** @type {Context} */ context) {
    this.#root = root;
    this.#context = context;
  }

  start() {
    const { session, query } = this.#context;
    this.many = tally("token");
    this.table = createTable({
      label: "Tokens",
      key: (/** @type {Schema.AnyTokenReply} */ row) => `${row.name} ${row.branch} ${row.created_at}`,
      /** @type {TableColumn<Schema.AnyTokenReply>[]} */
      columns: [
        {
          id: "name",
          label: "Name",
          head: true,
          value: (row) => row.name,
          render: (row) => [h("span", { class: "strong" }, row.name), this.#isMine(row) && badge("yours", "accent")],
        },
        {
          id: "role",
          label: "Role",
          value: (row) => RANK[row.role],
          render: (row) => badge(row.role, TONES[row.role]),
        },
        { id: "reach", label: "For", value: reachOf },
        { id: "made_by", label: "Created by", value: (row) => row.made_by.join(" ← ") },
        {
          id: "expires_at",
          label: "Expires",
          value: (row) => row.expires_at ?? "never",
          render: (row) =>
            row.state === "expired" ? badge("expired", "idle") : (row.expires_at?.slice(0, 10) ?? "never"),
        },
        {
          id: "created_at",
          label: "Created",
          first: "down",
          value: (row) => row.created_at,
          render: (row) => time(row.created_at, "ago"),
        },
        {
          id: "do",
          label: "",
          name: "Revoke",
          align: "end",
          sortable: false,
          value: (row) => row.name,
          render: (row) =>
            button("Revoke", {
              kind: "quiet",
              small: true,
              icon: "trash",
              title: `Revoke ${row.name}`,
              run: () => this.#revoke(row),
            }),
        },
      ],
      sort: { by: query.get("by") ?? "name", down: query.get("down") === "1" },
      onSort: ({ by, down }) => this.#context.setQuery({ by: by === "name" ? "" : by, down }),
      empty: () =>
        this.#problem
          ? failed(this.#problem, () => this.#load())
          : empty({
              icon: "tokens",
              title: "There are no tokens",
              body: "Create one for each person and program, with the lowest role that is enough.",
            }),
    });
    this.#root.append(
      screenHead({
        title: "Tokens",
        lead: "Tokens control access to Cyme. Revoking a token ends its sessions.",
        actions: [button("New token", { kind: "primary", icon: "plus", run: () => this.#create() })],
      }),
      session.open &&
        notice({
          title: "The user who runs Cyme needs no token",
          body: h(
            "p",
            {},
            "On its own machine, that user and root are operators without one. Start Cyme with ",
            h("code", { class: "unbroken" }, "--require-token"),
            " to change that.",
          ),
        }),
      h("div", { class: "toolbar" }, this.many.node, this.#missing),
      this.table.node,
    );
    poll(this.#context.signal, LOOK_MS, () => this.#load());
  }

  stop() {
    this.#generation += 1;
    this.table.destroy();
  }

  async #load() {
    const generation = ++this.#generation;
    try {
      const { tokens, missing } = await this.#context.api.get("/cluster/access/");
      if (generation !== this.#generation) return;
      this.#problem = null;
      this.#missing.textContent = missing.length ? `Without the own tokens of ${missing.join(", ")}: no answer.` : "";
      this.#show(tokens);
    } catch (error) {
      if (generation !== this.#generation) return;
      this.#problem = error;
      this.#show([]);
    }
  }

  #show(/** @type {Schema.AnyTokenReply[]} */ rows) {
    this.table.setRows(rows);
    this.table.retell();
    this.many.update(this.table);
  }

  #isMine(/** @type {Schema.AnyTokenReply} */ row) {
    const { session } = this.#context;
    return session.isLoggedIn && row.name === session.name && [null, session.branch].includes(row.branch);
  }

  async #create() {
    const { api, live } = this.#context;
    const apps = live.apps.all().map((row) => [row.name, `only ${row.name}`]);
    const fields = {
      name: field({
        name: "name",
        label: "Name",
        placeholder: "grafana",
        hint: "The person or program that uses it; events show this name. Empty: the role and a number.",
        attributes: { maxlength: 128 },
      }),
      role: field({ name: "role", label: "Role", type: "select", options: ROLES }),
      app: field({ name: "app", label: "Apps", type: "select", options: [["", "all apps"], ...apps] }),
      expires: field({ name: "expires", label: "Expires after", placeholder: "90d", hint: "Empty: never." }),
    };
    const make = () => {
      const name = fields.name.value().trim() || this.#freeName(fields.role.value());
      const [app, expires] = [fields.app.value(), fields.expires.value().trim()];
      return api.put(api.path("cluster", "tokens", name), {
        query: { role: fields.role.value(), ...(app && { app }), ...(expires && { expires }) },
      });
    };
    const made = await openDialog({
      title: "New token",
      body: h(
        "div",
        { class: "form" },
        h("p", { class: "lead" }, "Give each person and program its own token, with the lowest role that is enough."),
        Object.values(fields).map((each) => each.node),
      ),
      actions: [{ label: "Cancel" }, { label: "Create token", kind: "primary", run: make, fields }],
    }).done;
    if (!made) return;
    showSecret(made);
    await this.#load();
  }

  #freeName(role) {
    const taken = new Set(this.table.rows().map((row) => row.name));
    let number = 1;
    while (taken.has(`${role}-${number}`)) number += 1;
    return `${role}-${number}`;
  }

  async #revoke(/** @type {Schema.AnyTokenReply} */ row) {
    const { api } = this.#context;
    const isMine = this.#isMine(row);
    const { tokens } = await api.get("/cluster/access/", { query: { made_by: row.name } });
    const cascade = field({
      name: "cascade",
      label: "Those tokens",
      type: "select",
      options: [
        ["keep", "stay valid"],
        ["end", "are revoked too, except yours"],
      ],
    });
    const sure = await confirm({
      title: `Revoke ${row.name}?`,
      body: h(
        "div",
        {},
        h(
          "p",
          {},
          "Requests with this token are refused from now on, and streams that were opened with it end. " +
            "You cannot undo this.",
        ),
        tokens.length > 0 && h("p", {}, `${row.name} has made ${tokens.map((each) => each.name).join(", ")}.`),
        tokens.length > 0 && !row.branch && cascade.node,
        isMine && h("p", {}, h("strong", {}, "You are logged in with this token, and will be logged out.")),
      ),
      action: "Revoke",
      danger: true,
      typed: row.role === "admin" ? row.name : "",
    });
    if (!sure) return;
    const query = { force: isMine };
    if (row.branch) await api.delete(api.path("branches", row.branch, "tokens", row.name), { query });
    else if (cascade.value() === "end") await api.delete(api.path("cluster", "tokens", row.name, "cascade"), { query });
    else await api.delete(api.path("cluster", "tokens", row.name), { query });
    toast(`${row.name} is revoked`);
    if (!isMine) await this.#load();
  }
}

function reachOf(/** @type {Schema.AnyTokenReply} */ row) {
  if (row.purpose === "join") return "joining machines";
  const apps = row.app ? `app ${row.app}` : "all apps";
  const reach = row.branch && showsBranches() ? `branch ${row.branch}` : apps;
  return row.purpose === "login" ? `one login to ${reach}` : reach;
}

function showSecret(/** @type {Schema.NewClusterTokenReply} */ { name, role, token, app, warning }) {
  openDialog({
    title: `The token ${name}`,
    body: [
      notice({
        kind: "warn",
        title: "The token is shown only once",
        body: "Copy it now, and store it as a secret. Cyme stores only its hash.",
      }),
      code(token, { copy: true }),
      Boolean(warning) && notice({ kind: "warn", title: "This app is not separated from the others", body: warning }),
      h(
        "p",
        { class: "quiet" },
        `Role ${role}, for ${app ? `the app ${app}` : "all apps"}. Programs send it as `,
        h("code", {}, "Authorization: Bearer TOKEN"),
        ".",
      ),
    ],
    actions: [{ label: "I have saved it", kind: "primary" }],
    once: true,
  });
}
