"""Sphinx settings of Cyme's documentation."""

import re
import sys
from pathlib import Path

from pygments.lexers.shell import BashSessionLexer
from sphinx.highlighting import lexers

HERE = Path(__file__).parent
sys.path[:0] = [str(HERE.parent), str(HERE / "extensions")]

import cyme

project = "Cyme"
author = "The Cyme developers"
copyright = "The Cyme developers"
version = release = cyme.__version__

extensions = [
    "sphinx.ext.autodoc",
    "sphinx.ext.napoleon",
    "command_reference",
    "declared_parameters",
    "metrics_table",
    "pictures",
    "ratio_bars",
    "route_table",
    "settings_table",
]
exclude_patterns = ["_build"]
nitpicky = True
# The client's signatures name types of the standard library, whose manual a build does not fetch.
nitpick_ignore_regex = [("py:.*", ".*")]
autodoc_default_options = {"members": True, "undoc-members": True, "show-inheritance": True}
autodoc_member_order = "bysource"
add_module_names = False
napoleon_use_ivar = True
# Sphinx would copy an entry for each of the client's methods while it writes each page.
toc_object_entries = False
highlight_language = "text"

html_theme = "furo"
html_title = f"Cyme {release}"
html_static_path = ["_static"]
html_css_files = ["manual.css"]
html_theme_options = {"navigation_with_keys": True}
# Terminals print straight quotes and double dashes; so do these pages.
smartquotes = False


class SessionLexer(BashSessionLexer):
    """Marks the commands of a transcript, also after a prompt such as ``laptop$``."""

    _ps1rgx = re.compile(r"^(\w*\$)( .*\n?)")


lexers["console"] = SessionLexer()
