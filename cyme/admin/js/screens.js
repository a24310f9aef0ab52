/* The screens, with their names in addresses, in the navigation and in the palette.

   A screen: { name, label, icon, key, group, load }; key: the shortcut after "g"
   screenNamed(name)   one of them, undefined where there is none
   shownScreens()      those that have something to show; the others keep only their addresses

   load imports a screen when it is first opened, so that the page starts quickly. */

import { live } from "./live.js";

const screen = (name, label, key, group, load = () => import(`./screens/${name}.js`)) => ({
  name,
  label,
  icon: name,
  key,
  group,
  load,
});

/** A list at /admin/<name>/, with detail screens below it. `words` path segments name an item. */
const things = (name, label, key, words) =>
  screen(name, label, key, "Work", async () => {
    const [list, detail] = await Promise.all([
      import(`./screens/${name}/list.js`),
      import(`./screens/${name}/detail.js`),
    ]);
    return {
      mount: (root, /** @type {Context} */ context) =>
        (context.params.length < words ? list : detail).mount(root, context),
    };
  });

const SCREENS = [
  screen("overview", "Overview", "o", "Status"),
  screen("branches", "Branches", "b", "Status"),
  things("apps", "Apps", "a", 1),
  things("workers", "Workers", "r", 1),
  things("instances", "Instances", "i", 1),
  things("queues", "Queues", "q", 2),
  things("tasks", "Tasks", "t", 2),
  screen("failures", "Failures", "f", "Work"),
  screen("workflows", "Workflows", "w", "Work"),
  things("schedules", "Schedules", "s", 2),
  things("performance", "Performance", "p", 1),
  screen("review", "Review", "v", "Watch"),
  screen("logs", "Logs", "l", "Watch"),
  screen("events", "Events", "e", "Watch"),
  screen("alerts", "Alerts", "n", "Watch"),
  screen("tokens", "Tokens", "k", "Settings"),
  screen("about", "About and keys", "h", "Settings"),
];

export const showsBranches = () => live.supervises() || live.branches.size > 1;

export function shownScreens() {
  const isShown = { instances: live.supervises(), logs: live.supervises(), branches: showsBranches() };
  return SCREENS.filter((each) => isShown[each.name] ?? true);
}

export const screenNamed = (name) => SCREENS.find((each) => each.name === name);
