"""The page that every branch serves: its HTML, CSS and ES modules, served without a build step.

``/admin/`` is a separate program that runs in the browser and uses the HTTP API like any other
client. It consists of plain ES modules and CSS. It has no build step, so the browser runs the code
of the repository. It has no third-party code, so the content security policy can allow the branch's
own files only.

* ``h`` of ``dom.js`` builds all elements. Data never becomes markup.
* A screen is a module in ``screens/``. Its ``mount`` returns the function that unmounts it. The
  other folders have the parts that several screens share, by their subject.
* ``live.js`` loads lists once and updates them from one event stream. The tabs of a browser share
  that stream (``shared-stream.js``), and nothing else keeps a connection open.
* Only ``api.js`` sends requests.
* The Overview must stay under 100 KB, so it imports dialogs, tables and the palette's commands only
  when it needs them. The branch joins the style sheets of ``css/page.css``, and compresses the
  page's files and lists (``api.compression``).
* The page asks for masked lists and fetches the vitals at each tick, because neither a reply with a
  secret nor the stream is compressed.
"""
