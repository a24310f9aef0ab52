/* Starts the page: the session, the shell, then the screen for the address. */

import { api } from "./api.js";
import { h, fill } from "./dom.js";
import { startKeys } from "./keys.js";
import { live } from "./live.js";
import { button, failed } from "./parts.js";
import { current } from "./router.js";
import { screenNamed } from "./screens.js";
import { session } from "./session.js";
import { Shell } from "./shell.js";
import { clearToasts, toast, toastRegions } from "./toast.js";

const app = document.getElementById("app");
let shell = null;

/** Screens poll, so the warning about slow branches stays this long, and is not repeated meanwhile. */
const PARTIAL_MS = 15_000;
let partialUntil = 0;

async function start() {
  // The screen's modules load in parallel with the session.
  screenNamed(current().screen)
    ?.load()
    .catch(() => {});
  // The icon's address is relative, and the router will change the address of the page.
  const icon = /** @type {HTMLLinkElement} */ (document.querySelector("link[rel=icon]"));
  icon.setAttribute("href", icon.href);
  document.body.append(toastRegions());
  startKeys();
  api.onLoggedOut = loggedOut;
  api.onPartial = warnOfPartial;
  session.onChanged = () => location.reload();
  addEventListener("unhandledrejection", (event) => {
    const error = event.reason;
    if (error?.name === "AbortError" || error?.status === 401) event.preventDefault();
  });
  await enter();
}

function warnOfPartial(/** @type {string} */ branches) {
  if (Date.now() < partialUntil) return;
  partialUntil = Date.now() + PARTIAL_MS;
  const detail = `No answer in time from ${branches}.`;
  toast("Lists and figures may be incomplete", { kind: "warn", detail, timeoutMs: PARTIAL_MS });
}

async function enter() {
  try {
    await session.load();
  } catch (error) {
    if (error.status === 401) await askForToken();
    else
      fill(
        app,
        h(
          "main",
          { class: "alone" },
          h("h1", {}, "Cyme"),
          failed(error, () => void enter()),
        ),
      );
    return;
  }
  shell = new Shell(app, { onLogIn: askForToken, onLogOut: () => void logOut() });
  live.start();
  shell.start();
}

async function askForToken({ canGoBack = false, back = () => void enter() } = {}) {
  leave();
  const { loginView } = await import("./login.js");
  document.title = "Log in · Cyme";
  loginView(app, {
    canGoBack,
    // The page's data was loaded for the previous user.
    done: () => location.reload(),
    back,
  });
}

function loggedOut() {
  if (!shell) return;
  if (session.isUser) {
    // The proxy or the browser asks for the login. A proxy would not even serve the form for a token.
    leave();
    location.reload();
    return;
  }
  void askForToken({ canGoBack: session.open, back: () => location.reload() });
  toast("Your session has ended", {
    kind: "warn",
    detail: "The session was idle for too long, or its token was revoked. Log in again to return to this screen.",
  });
}

async function logOut() {
  await session.end();
  leave();
  location.reload();
}

function leave() {
  live.stop();
  shell?.stop();
  shell = null;
  clearToasts();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

start().catch((error) => {
  console.error("The page could not start", error);
  fill(
    app,
    h(
      "main",
      { class: "alone" },
      h("h1", {}, "Cyme"),
      h("p", {}, "The page could not start."),
      button("Reload", { kind: "primary", run: () => location.reload() }),
    ),
  );
});
