/* Sets the theme before the styles apply; a classic script, because modules run late.
   Kept in localStorage as 'light', 'dark' or nothing, which follows the system. */
(() => {
  "use strict";
  try {
    const kept = localStorage.getItem("cyme-theme");
    if (kept === "light" || kept === "dark") document.documentElement.dataset.theme = kept;
  } catch {
    // Without storage, the theme follows the system.
  }
})();
