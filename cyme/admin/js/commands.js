/* The commands of the palette: screens, records, forms that create records, actions on
   instances and schedules, and the actions of the shell.

   addEverything({ session, actions, help })  -> a function that removes the commands */

import { api } from "./api.js";
import { nextTheme } from "./appearance.js";
import { ACTIONS } from "./instances/instance-actions.js";
import { shown } from "./keys.js";
import { live } from "./live.js";
import { addCommands } from "./palette.js";
import { href } from "./router.js";
import { shownScreens, showsBranches } from "./screens.js";

export function addEverything({ session, actions, help }) {
  const removers = [
    addCommands("screens", () =>
      shownScreens().map((screen) => ({
        title: screen.label,
        group: "Screens",
        icon: screen.icon,
        hint: shown(`g ${screen.key}`),
        href: href(screen.name === "overview" ? "" : screen.name),
        rank: -1,
      })),
    ),
    addCommands("apps", () => rows(live.apps, "Apps", "apps", (row) => [row.name, href("apps", row.name), ""])),
    addCommands("workers", () =>
      // An instance stands for its worker.
      rows({ all: () => live.runningWorkers().filter((row) => !row.instance) }, "Workers", "workers", (row) => [
        row.node,
        href("workers", row.node),
        [row.app, row.group].filter(Boolean).join(" · "),
      ]),
    ),
    addCommands("instances", () =>
      rows(live.instances, "Instances", "instances", (row) => [
        row.name,
        href("instances", row.name),
        `${row.app} · ${row.branch} · ${row.state}`,
      ]),
    ),
    addCommands("queues", () =>
      rows(live.queues, "Queues", "queues", (row) => [row.name, href("queues", row.app, row.name), row.app]),
    ),
    addCommands("schedules", () =>
      rows(live.schedules, "Schedules", "schedules", (row) => [
        row.name,
        href("schedules", row.app, row.name),
        `${row.app} · ${row.task}`,
      ]),
    ),
    addCommands("branches", () =>
      showsBranches()
        ? rows(live.branches, "Branches", "branches", (row) => [row.id, href("branches", row.id), row.state])
        : [],
    ),
    addCommands("logs", () =>
      live.instances.all().map((row) => ({
        title: `Log of ${row.name}`,
        group: "Logs",
        icon: "logs",
        hint: row.app,
        keywords: "read follow",
        href: href("logs", { instance: row.name }),
        rank: 1,
      })),
    ),
    addCommands("making", () => (session.may("operator") ? MAKING : [])),
    addCommands("supervising", () => (session.may("operator") && live.supervises() ? FOR_INSTANCES : [])),
    addCommands("actions", () => (session.may("operator") ? instanceActions(session) : [])),
    addCommands("runs", () => (session.may("operator") ? live.schedules.all().flatMap(scheduleActions) : [])),
    addCommands("shell", () => [
      {
        title: "Switch between light and dark",
        group: "This page",
        icon: "moon",
        keywords: "theme colours",
        run: () => nextTheme(),
        rank: 1,
      },
      {
        title: "Show keyboard shortcuts",
        group: "This page",
        icon: "keyboard",
        keywords: "shortcuts help",
        run: help,
        rank: 1,
      },
      session.isLoggedIn
        ? { title: "Log out", group: "This page", icon: "out", run: () => actions.onLogOut(), rank: 1 }
        : {
            title: "Log in with a token",
            group: "This page",
            icon: "tokens",
            run: () => actions.onLogIn({ canGoBack: true }),
            rank: 1,
          },
    ]),
  ];
  return () => removers.forEach((remove) => remove());
}

const MAKING = [
  {
    title: "Create an app",
    group: "Create",
    icon: "plus",
    keywords: "new add",
    href: href("apps", { create: 1 }),
    rank: 1,
  },
  {
    title: "Create a schedule",
    group: "Create",
    icon: "plus",
    keywords: "new add periodic cron beat",
    href: href("schedules", { create: 1 }),
    rank: 1,
  },
  {
    title: "Declare a queue",
    group: "Create",
    icon: "plus",
    keywords: "new add create",
    href: href("queues", { create: 1 }),
    rank: 1,
  },
];

const FOR_INSTANCES = [
  {
    title: "Create an instance",
    group: "Create",
    icon: "plus",
    keywords: "new add worker",
    href: href("instances", { create: 1 }),
    rank: 1,
  },
  {
    title: "Queue a URL",
    group: "Create",
    icon: "link",
    keywords: "webhook",
    href: href("tasks", { create: "url" }),
    rank: 1,
  },
];

/** Returns the actions that each instance allows in its current state. */
function instanceActions(session) {
  return live.instances.all().flatMap((row) =>
    ["restart", "stop", "start", "move"]
      .filter((name) => !ACTIONS[name].refusal(row))
      .map((name) => ({
        title: `${ACTIONS[name].title} ${row.name}`,
        group: "Actions",
        icon: ACTIONS[name].icon,
        hint: `${row.app} · ${row.state}`,
        rank: 1,
        // Confirm, so that a few letters and Enter cannot end a worker by mistake.
        run: async () => {
          const { doTo } = await import("./instances/action-dialogs.js");
          await doTo({ api, live, session }, name, [live.instances.get(row.name) ?? row], { isSure: false });
        },
      })),
  );
}

function scheduleActions(/** @type {ScheduleRow} */ row) {
  const perform = (name) => async () => (await import("./schedules/schedule-actions.js"))[name]({ api, live }, row);
  const command = (title, icon, what) => ({
    title: `${title} ${row.name}`,
    group: "Actions",
    icon,
    hint: `${row.app} · schedule`,
    rank: 1,
    ...what,
  });
  return [
    command("Run", "play", { run: perform("confirmRun"), keywords: "now send" }),
    row.source === "django"
      ? null
      : row.is_enabled
        ? command("Pause", "pause", { run: perform("confirmPause") })
        : command("Resume", "play", { run: perform("resume") }),
    command("Edit", "edit", { href: href("schedules", row.app, row.name, { edit: 1 }), keywords: "change" }),
  ].filter(Boolean);
}

/** @type {<Row>(store: { all(): Row[] }, group: string, symbol: string, of: (row: Row) => string[]) => object[]} */
function rows(store, group, symbol, of) {
  return store.all().map((row) => {
    const [title, address, hint] = of(row);
    return { title, group, hint, icon: symbol, href: address };
  });
}
