/* The screen for an unknown address. */

import { h } from "../dom.js";
import { button, empty, link, screenHead } from "../parts.js";
import { openPalette } from "../palette.js";
import { href } from "../router.js";
import { shownScreens } from "../screens.js";

export function mount(root) {
  root.append(
    screenHead({ title: "There is no such screen" }),
    empty({
      icon: "search",
      title: location.pathname,
      body: h(
        "p",
        {},
        "Check the address for a typing error, or go to one of these screens: ",
        shownScreens()
          .slice(0, 4)
          .map((screen, index) => [
            index > 0 && ", ",
            link(screen.label, href(screen.name === "overview" ? "" : screen.name)),
          ]),
        ".",
      ),
      actions: [button("Find anything", { icon: "search", kind: "primary", run: () => openPalette() })],
    }),
  );
}
