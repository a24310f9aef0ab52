/* The command palette: Cmd or Ctrl K finds any screen, object or action by a few letters.

   const remove = addCommands("instances", () => [{
     title: "Restart w1", group: "Instances", hint: "foo on branch1", keywords: "reboot",
     icon: "restart", href: "/admin/...", run: () => {}, rank: 0 }])
       called each time the palette opens; either href or run. rank 1 sorts actions below objects.
   loadCommandsBy(load)     the palette opens at once, and lists its commands when load() has resolved
   openPalette("w1")        opens it, with an initial text

   The best 50 matches are shown. The letters need not be adjacent. */

import { api } from "./api.js";
import { debounce, fill, h, icon, uniqueId } from "./dom.js";
import { shortly } from "./format.js";
import { go, href } from "./router.js";
import { toast } from "./toast.js";

const SHOWN_MAX = 50;
const TASKS_MAX = 5;
const TASK_CHARS_MIN = 2;
const TYPING_MS = 300;
const sources = new Map();
let opened = null;
let loadCommands = async () => {};

export function loadCommandsBy(load) {
  loadCommands = load;
}

export function addCommands(name, source) {
  sources.set(name, source);
  return () => sources.get(name) === source && sources.delete(name);
}

export function openPalette(text = "") {
  if (opened) return;
  let commands = [];
  const listed = loadCommands().then(() => {
    commands = [...sources.values()].flatMap((source) => source());
    if (node.open) find();
  }, toast.problem);
  const listId = uniqueId("palette");
  const input = h("input", {
    type: "text",
    class: "palette-input",
    placeholder: "Find a screen, a worker, a queue, a task by its argument …",
    value: text,
    autocomplete: "off",
    spellcheck: "false",
    role: "combobox",
    aria: { label: "Find anything", expanded: "true", controls: listId, autocomplete: "list" },
  });
  const list = h("ul", { class: "palette-list", role: "listbox", id: listId, aria: { label: "Matches" } });
  const count = h("p", { class: "hidden", role: "status" });
  const node = h(
    "dialog",
    { class: "palette", aria: { label: "Find anything" } },
    h("div", { class: "palette-top" }, icon("search"), input, h("kbd", {}, "Esc")),
    list,
    count,
  );
  let matches = [];
  let at = 0;
  const highlight = () => {
    [...list.querySelectorAll("[role=option]")].forEach((/** @type {Element} */ option, index) => {
      option.setAttribute("aria-selected", String(index === at));
      if (index === at) {
        input.setAttribute("aria-activedescendant", option.id);
        option.scrollIntoView({ block: "nearest" });
      }
    });
    if (!matches.length) input.removeAttribute("aria-activedescendant");
  };
  const choose = (command) => {
    node.close();
    if (command.href) go(command.href);
    else
      void Promise.resolve()
        .then(command.run)
        .catch((error) => toast.problem(error));
  };
  let asking = new AbortController();
  const askForTasks = debounce(async (text) => {
    const tasks = await tasksFound(text, asking.signal);
    if (tasks.length && text === input.value.trim()) show([...matches.slice(0, -1), ...tasks, matches.at(-1)]);
  }, TYPING_MS);
  const stopAsking = () => {
    askForTasks.cancel();
    asking.abort();
    asking = new AbortController();
  };
  const find = () => {
    const text = input.value.trim();
    stopAsking();
    at = 0;
    show([...found(commands, text), ...tasksWith(text)]);
    if (text.length >= TASK_CHARS_MIN) askForTasks(text);
  };
  const show = (all) => {
    matches = all;
    let group = "";
    fill(
      list,
      matches.map((/** @type {{ title: string, group: string, hint?: string, icon?: string }} */ command) => {
        const head =
          command.group !== group && h("li", { class: "palette-group", role: "presentation" }, command.group);
        group = command.group;
        return [
          head,
          h(
            "li",
            {
              class: "palette-option",
              role: "option",
              id: uniqueId("option"),
              aria: { selected: "false" },
              onclick: () => choose(command),
              onpointermove: () => point(command),
            },
            icon(command.icon ?? "chevron"),
            h("span", { class: "palette-title" }, command.title),
            command.hint && h("span", { class: "palette-hint" }, command.hint),
          ),
        ];
      }),
    );
    count.textContent = `${matches.length} matches`;
    highlight();
  };
  const point = (command) => {
    const index = matches.indexOf(command);
    if (index === at) return;
    at = index;
    highlight();
  };
  input.addEventListener("input", find);
  input.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && matches.length) {
      event.preventDefault();
      at = (at + step + matches.length) % matches.length;
      highlight();
    } else if (event.key === "Enter") {
      event.preventDefault();
      // Typing can be faster than the first load of the commands.
      void listed.then(() => node.open && matches[at] && choose(matches[at]));
    }
  });
  node.addEventListener("click", (event) => event.target === node && node.close());
  node.addEventListener("close", () => {
    stopAsking();
    node.remove();
    opened = null;
  });
  opened = node;
  document.body.append(node);
  node.showModal();
  find();
  input.focus();
}

/** Leads to the list of tasks, which opens the task if only one matches. */
function tasksWith(text) {
  const address = href("tasks", { q: text, open: 1 });
  return text ? [{ title: `Tasks with “${text}”`, group: "Tasks", icon: "search", href: address }] : [];
}

async function tasksFound(text, signal) {
  // The list of tasks reports a failure, if the user goes on to it.
  const query = { q: text, limit: TASKS_MAX };
  const reply = await api.request("GET", "/cluster/tasks/", { query, signal }).catch(() => null);
  if (!reply) return [];
  if (!reply.data.length && reply.headers.has("Cyme-Arguments-Note")) {
    const title = "Some task arguments cannot be searched";
    return [{ title, group: "Tasks", icon: "about", hint: "see why", href: href("tasks", { q: text }) }];
  }
  return reply.data.map((task) => ({
    title: task.url || task.name || task.uuid,
    group: "Tasks",
    icon: "tasks",
    hint: `${task.uuid.slice(0, 8)} · ${task.state.toLowerCase()} · ${shortly(task.at)}`,
    href: href("tasks", task.app || "-", task.uuid),
  }));
}

function found(commands, text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const ranked = [];
  for (const command of commands) {
    const score = words.length ? scoreOf(command, words) : command.rank ? 0 : 1;
    if (score > 0) ranked.push([score - (command.rank ?? 0) * 0.5, command]);
  }
  ranked.sort((a, b) => b[0] - a[0]);
  /** @type {{ group: string }[]} */
  const best = ranked.slice(0, SHOWN_MAX).map(([, command]) => command);
  const groups = [...new Set(best.map((command) => command.group))];
  return groups.flatMap((group) => best.filter((command) => command.group === group));
}

function scoreOf(/** @type {{ title: string, group?: string, hint?: string, keywords?: string }} */ command, words) {
  const title = command.title.toLowerCase();
  const all = `${title} ${command.group ?? ""} ${command.hint ?? ""} ${command.keywords ?? ""}`.toLowerCase();
  let sum = 0;
  for (const word of words) {
    if (title === word) sum += 12;
    else if (title.startsWith(word)) sum += 8;
    else if (title.includes(` ${word}`)) sum += 6;
    else if (title.includes(word)) sum += 4;
    else if (all.includes(word)) sum += 2;
    else if (hasInOrder(title, word)) sum += 1;
    else return 0;
  }
  return sum;
}

function hasInOrder(text, letters) {
  let at = 0;
  for (const letter of letters) {
    at = text.indexOf(letter, at) + 1;
    if (!at) return false;
  }
  return true;
}
