/* The login: a token in exchange for a session.

   loginView(root, { done, back, canGoBack }) */

import { showFault } from "./widgets/dialog.js";
import { fill, h, icon } from "./dom.js";
import { button, logo } from "./parts.js";
import { session } from "./session.js";
import { themeSwitch } from "./appearance.js";

export function loginView(
  root,
  /** @type {{ done: Function, back: Function, canGoBack: boolean }} */ { done, back, canGoBack },
) {
  const fault = h("p", { class: "field-fault", id: "token-fault", role: "alert" });
  const input = h("input", {
    type: "password",
    class: "input",
    id: "token",
    name: "token",
    required: true,
    autocomplete: "current-password",
    spellcheck: "false",
    aria: { describedby: "token-hint token-fault" },
  });
  // Browsers offer to save a password only if the form has a user name.
  const name = h("input", {
    type: "text",
    name: "username",
    value: "cyme",
    autocomplete: "username",
    class: "hidden",
    tabindex: "-1",
    aria: { hidden: "true" },
    readonly: true,
  });
  const submit = button("Log in", { kind: "primary", type: "submit" });
  const setFault = (trouble) => {
    showFault(input, fault, trouble);
    if (trouble) input.focus();
  };
  const form = h(
    "form",
    { class: "form", novalidate: true },
    name,
    h(
      "div",
      { class: "field" },
      h("label", { for: "token", class: "field-label" }, "Token"),
      input,
      h(
        "p",
        { class: "field-hint", id: "token-hint" },
        "A token begins with cyme_. It is shown once, when it is created.",
      ),
      fault,
    ),
    submit,
    canGoBack && button("Back", { kind: "quiet", run: back }),
  );
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const token = input.value.trim();
    if (!token) return setFault("Paste a token first.");
    setFault("");
    submit.setAttribute("aria-busy", "true");
    try {
      await session.begin(token);
      await done();
    } catch (error) {
      setFault(error.detail ?? error.message);
    } finally {
      submit.removeAttribute("aria-busy");
    }
    return undefined;
  });
  fill(
    root,
    h(
      "main",
      { class: "login" },
      h(
        "div",
        { class: "login-card" },
        h("div", { class: "login-head" }, logo(), h("h1", {}, "Log in to Cyme")),
        form,
        h(
          "details",
          { class: "login-help" },
          h("summary", {}, icon("about"), "Where do I get a token?"),
          h(
            "p",
            {},
            "At its first start, Cyme wrote an administrator's token into ",
            h("code", {}, "admin.token"),
            " in its directory. On that machine, ",
            h("code", {}, "cyme context show"),
            " prints the path.",
          ),
          h("p", {}, "An administrator can create more:"),
          h("pre", {}, h("code", {}, "cyme-branch token create NAME --role operator")),
          h(
            "p",
            {},
            "A viewer can read, and support also sees the arguments and results of tasks. An operator can make " +
              "changes. An admin can also choose code and create tokens.",
          ),
        ),
      ),
      themeSwitch(),
    ),
  );
  input.focus();
}
