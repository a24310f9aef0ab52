/* The user of this page.

   session.name, .role, .open, .branch, .cluster, .version
   session.watches, .broker     the own app and the broker of `cyme watch`; otherwise empty
   session.app                  the only app that the token may use; otherwise empty
   session.may("operator")      whether the role suffices; roles: viewer, support, operator, admin
   session.isLoggedIn           whether a token has opened a session
   session.isUser               whether a password or a proxy has named the person
   session.readOnly             tells a reader without a token how to make changes; otherwise empty
   await session.load()         asks the branch; throws a Problem (401: a login is needed)
   await session.begin(token)   logs in      await session.end()   logs out
   session.onChanged = () => {}   called when another tab of this browser logged in or out: the
                                tabs share their cookie, so this tab's user has changed */

import { api } from "./api.js";

const tabs = new BroadcastChannel("cyme-session");

const ROLES = ["viewer", "support", "operator", "admin"];

class Session {
  name = "";
  role = "viewer";
  open = false;
  branch = "";
  cluster = "";
  version = "";
  watches = "";
  broker = "";
  app = "";
  isLoggedIn = false;
  isUser = false;
  readOnly = "";
  onChanged = () => {};

  get label() {
    if (this.isLoggedIn || this.isUser) return this.name;
    return this.open ? "Local operator" : "Anonymous";
  }

  may(role) {
    return ROLES.indexOf(this.role) >= ROLES.indexOf(role);
  }

  async load() {
    this.#take(await api.get("/admin/session/"));
  }

  async begin(token) {
    this.#take(await api.post("/admin/session/", { body: { token } }));
    tabs.postMessage("begun");
  }

  async end() {
    await api.delete("/admin/session/");
    tabs.postMessage("ended");
    api.csrf = "";
    this.isLoggedIn = false;
  }

  #take(/** @type {Schema.SessionReply} */ reply) {
    api.csrf = reply.csrf;
    Object.assign(this, {
      name: reply.name,
      role: reply.role,
      open: reply.open,
      branch: reply.branch,
      cluster: reply.cluster,
      version: reply.version,
      app: reply.app ?? "",
      watches: reply.watches,
      broker: reply.broker,
      isLoggedIn: Boolean(reply.csrf),
      isUser: reply.is_user,
      readOnly: reply.read_only,
    });
  }
}

export const session = new Session();

tabs.onmessage = () => session.onChanged();
