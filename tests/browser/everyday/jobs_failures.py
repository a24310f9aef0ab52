"""The jobs about failures and attempts."""

from tests.browser.everyday.shop import new_order


def test_share_a_failure(shop, person):
    uuid = shop.fail_mail(new_order())
    person.go("Tasks")
    person.follow("the mailbox is full")
    person.reads("MailboxFull")
    assert uuid in person.page.url
