"""The other tests would notice a barrier. This one is skipped where they look for none."""

from tests.browser.chromium import axe_source, violations


def test_a_picture_without_a_description_is_a_barrier(browser):
    source = axe_source()
    with browser.new_page() as page:
        page.set_content('<img src="data:,">')
        assert any(each.startswith("image-alt") for each in violations(page, source))
