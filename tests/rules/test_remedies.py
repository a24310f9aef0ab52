from cyme.errors import NotFound, Remedy, worded


def test_a_face_words_the_remedies_that_it_knows_and_leaves_the_others():
    declare, later = Remedy("declare-queue", "shop", "{a}"), Remedy("later", text="do that")
    error = NotFound.of("queue", "{a}", declare, f", or {later}.").suggesting(declare, later)
    assert worded(error.detail, error.remedies, {"declare-queue": "add {name} to {app}"}) == (
        "There is no queue named '{a}'. add {a} to shop, or do that."
    )
