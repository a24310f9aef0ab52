import pytest

from cyme.base.text.invitations import Guest, Invitation, invitation_in, is_invitation

JOIN = Invitation(Guest.MACHINE, ("10.0.0.1:8443", "[2001:db8::1]:443"), "ab" * 32, "cyme_a_secret")
TOKEN = JOIN.token


def test_the_format_stays_readable():
    token = "cyme_login_q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6tzIG0xOjg0NDP61vyZ"
    assert invitation_in(token, Guest.PERSON) == Invitation(
        Guest.PERSON, ("m1:8443",), "ab" * 32, "s"
    )


@pytest.mark.parametrize(
    "text",
    [
        TOKEN,
        f"\ufeff{TOKEN}\r\n",
        f"  sudo cyme-branch join '{TOKEN}'",
        f"`{TOKEN}`",
        f"\u201c{TOKEN}\u201d",
        f"{TOKEN[:60]}\n  {TOKEN[60:]}",
    ],
)
def test_a_token_is_read_as_people_paste_it(text):
    assert is_invitation(text)
    assert invitation_in(text, Guest.MACHINE) == JOIN
    assert JOIN.urls == ("https://10.0.0.1:8443", "https://[2001:db8::1]:443")


def test_every_cut_and_every_changed_character_is_noticed():
    for at in range(len("cyme_join_"), len(TOKEN)):
        changed = (TOKEN[:at] + other + TOKEN[at + 1 :] for other in "AB_é!" if other != TOKEN[at])
        for text in (TOKEN[:at], *changed):
            with pytest.raises(ValueError, match="cut off or altered"):
                invitation_in(text, Guest.MACHINE)


def test_the_prefix_is_part_of_the_checksum():
    with pytest.raises(ValueError, match="cut off or altered"):
        invitation_in(TOKEN.replace("join", "login", 1), Guest.PERSON)


def test_a_token_for_the_other_command_names_that_command():
    with pytest.raises(ValueError, match="for 'cyme-branch join', not for 'cyme login'"):
        invitation_in(TOKEN, Guest.PERSON)


@pytest.mark.parametrize("text", ["", "cyme_a_secret", "x" * 5000 + TOKEN])
def test_another_text_names_the_command_that_prints_a_token(text):
    with pytest.raises(ValueError, match="'cyme invite --machine' prints one") as error:
        invitation_in(text, Guest.MACHINE)
    assert "secret" not in str(error.value)


def test_neither_a_url_nor_an_ordinary_token_is_an_invitation():
    assert not is_invitation("https://cyme_login_host:8443")
    assert not is_invitation("cyme_a_secret")
    assert "secret" not in repr(JOIN)
