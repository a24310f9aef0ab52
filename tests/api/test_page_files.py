"""The files of the page, as they are served."""

import gzip
import json
import re
from importlib import resources

from cyme.api.page.files import page_files
from cyme.api.page.parameters import parameters_module

#: What would make markup of data, or load what is not the page's own.
BARRED_IN_MODULES = (
    r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|new Function",
    r"""(?m)^(?:import|export)\b.*\bfrom\s+["'](?!\.)""",
    r"""\bimport\(\s*["'`](?!\.)""",
    r"""setAttribute\(["']style""",
)


def test_every_address_of_the_page_is_the_page(branch):
    for path in ("/admin", "/admin/", "/admin/instances/w1", "/admin/a/b/c/d?q=1"):
        reply = branch.closed.get(path)
        assert reply.status_code == 200, "the page itself needs no token"
        assert reply.headers["content-type"] == "text/html; charset=utf-8"
        assert re.search("/admin/static/[0-9a-f]{16}/js/main.js", reply.text)
        head = branch.closed.head(path)
        assert (head.status_code, head.content) == (200, b"")


def test_the_page_may_load_nothing_but_its_own_files(client):
    for path in ("/admin/", "/admin/static/js/main.js"):
        headers = client.get(path).headers
        assert set(headers["content-security-policy"].split("; ")) == {
            "default-src 'none'",
            "script-src 'self'",
            "style-src 'self'",
            "img-src 'self' data:",
            "connect-src 'self'",
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
        }
        assert headers["referrer-policy"] == "same-origin"
        assert headers["x-content-type-options"] == "nosniff"
        assert headers["cache-control"] == "no-cache"


def test_files_have_their_types_and_are_kept_until_they_change(client):
    for name, media_type in (
        ("js/screens/branches.js", "text/javascript; charset=utf-8"),
        ("css/tokens.css", "text/css; charset=utf-8"),
        ("icon.svg", "image/svg+xml"),
    ):
        path = f"/admin/static/{name}"
        reply = client.get(path)
        assert (reply.status_code, reply.headers["content-type"]) == (200, media_type)
        tag = reply.headers["etag"]
        again = client.get(path, headers={"If-None-Match": f'"x", {tag}'})
        assert (again.status_code, again.content, again.headers["etag"]) == (304, b"", tag)
        assert client.get(path, headers={"If-None-Match": '"x"'}).status_code == 200


def test_what_the_page_names_is_kept_and_sent_compressed(client):
    (path,) = re.findall('src="..([^"]*/main.js)"', client.get("/admin/").text)
    reply = client.get(path, headers={"Accept-Encoding": "gzip, br"})
    assert reply.headers["cache-control"] == "max-age=31536000, immutable"
    assert reply.headers["content-encoding"] == "gzip"
    plain = client.get("/admin/static/js/main.js")
    assert "content-encoding" not in plain.headers
    assert gzip.decompress(reply.content) == plain.content


def test_the_style_sheets_are_served_as_one_file(client):
    styles = client.get("/admin/static/css/page.css").content
    parts = resources.files("cyme.admin").joinpath("css").iterdir()
    last_rules = {part.name: part.read_bytes().rpartition(b"*/")[2] for part in parts}
    apart = [name for name, rules in last_rules.items() if rules not in styles]
    loaded_by_screens = [
        "logs.css",
        "page.css",
        "performance.css",
        "task-lists.css",
        "workflow.css",
    ]
    assert sorted(apart) == loaded_by_screens
    assert b"@import" not in styles
    assert styles.count(b"{") == styles.count(b"}")


def test_a_page_that_was_opened_before_an_upgrade_finds_its_other_screens(client):
    reply = client.get("/admin/static/0123456789abcdef/js/screens/branches.js")
    assert (reply.status_code, reply.headers["cache-control"]) == (200, "no-cache")


def test_no_path_leads_out_of_the_page(branch):
    for path in (
        *("../__init__.py", "__init__.py", "../admin/index.html/..", "..%2f..%2ferrors.py"),
        *("js/../../errors.py", "/etc/passwd", "js", "js/none.js", "%00"),
    ):
        reply = branch.closed.get(f"/admin/static/{path}")
        assert reply.status_code == 404, path
        assert reply.headers["content-type"] == "application/problem+json"
        assert "content-security-policy" in reply.headers


def test_the_page_holds_nothing_that_its_policy_would_bar():
    index = resources.files("cyme.admin").joinpath("index.html").read_text()
    assert not re.search(r"<script(?![^>]* src=)|<style|\sstyle=|\son\w+=|javascript:", index)
    linked = re.findall(r'(?:src|href)="([^"]*)"', index)
    assert linked
    assert all(each.startswith("/admin/static/") for each in linked)
    modules = {path: file for path, file in page_files().items() if path.endswith(".js")}
    assert "js/screens/branches.js" in modules
    for path, file in modules.items():
        for barred in BARRED_IN_MODULES:
            assert not re.search(barred, file.content.decode()), (path, barred)


def test_a_link_on_another_site_may_open_the_page_and_nothing_else(client):
    visit = {
        "Sec-Fetch-Site": "cross-site",
        "Sec-Fetch-Mode": "navigate",
        "Sec-Fetch-Dest": "document",
        "Referer": "http://wiki.example/",
    }
    for path, more, status in (
        ("/admin/instances/w1", {}, 200),
        *((path, {}, 403) for path in ("/", "/admin/session/", "/instances/", "/administration/")),
        ("/admin/", {"Sec-Fetch-Dest": "iframe"}, 403),
        ("/admin/", {"Host": "evil.example"}, 421),
    ):
        assert client.get(path, headers=visit | more).status_code == status, path
    assert client.post("/admin/session/", headers=visit).status_code == 403


def test_the_page_names_its_files_below_the_prefix_of_a_proxy(client):
    page = client.get("/admin/tasks", headers={"X-Forwarded-Prefix": "/ops/cyme/"})
    assert page.text.count('"/ops/cyme/admin/static/') == page.text.count("/admin/static/") > 0
    assert page.headers["etag"] != client.get("/admin/tasks").headers["etag"]
    for prefix in ("//example.com", '/"><b>', "cyme", "/.."):
        assert client.get("/admin/", headers={"X-Forwarded-Prefix": prefix}).status_code == 400


def exported(name):
    lines = dict(line.split(" = ", 1) for line in parameters_module().decode().splitlines())
    return json.loads(lines[f"export const {name}"].removesuffix(";"))


def test_the_page_learns_which_pools_can_grow():
    assert "prefork" in exported("GROWING_POOLS")
    assert "solo" not in exported("GROWING_POOLS")


def test_the_page_gets_no_empty_attributes_of_a_parameter():
    assert all(all(each.values()) for each in exported("PARAMETERS")["app"])


def test_a_script_loses_its_block_comments_and_keeps_its_code_and_its_lines():
    source = (resources.files("cyme.admin") / "js/tasks/task-follow.js").read_text().splitlines()
    served = page_files()["js/tasks/task-follow.js"].content.decode().splitlines()
    changed = [before for before, after in zip(source, served, strict=True) if before != after]
    assert changed[0].startswith("/* Follows")
    assert "    /** @type {Context} */ context," in served
    assert "export class TaskFollow {" in served
