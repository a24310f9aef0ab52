"""The types that ``bin/check-page`` generates for the page."""

import runpy

from tests.house.checkout import ROOT

PAGE_TYPES = runpy.run_path(str(ROOT / "bin/page_types.py"))


def test_the_types_have_the_fields_of_replies_and_the_paths_with_their_parameters():
    lines = PAGE_TYPES["declarations"](PAGE_TYPES["api_document"]()).splitlines()
    assert (
        '  interface MoveReply { "instance": string; "source": string; "target": string | null; '
        '"reason": string; }'
    ) in lines
    assert '    "/{}/queues/{}/purge/": { reply: Schema.Purged; parameter: "expect" };' in lines
    assert '    "/admin/session/": { reply: Schema.SessionReply; parameter: never };' in lines
