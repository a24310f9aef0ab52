"""What follows from the records of an instance and its app."""

from cyme.models.application import Application


def test_a_worker_has_the_secrets_of_its_application_and_the_replaced_ones_of_its_app(house):
    house.find_application.answer_with(
        lambda *_: Application(broker_url="redis://:only-in-the-code@shop/0")
    )
    for key in ("the-replaced-key", "the-present-key"):
        house.admin.apps.put("shop", {"celery_app": "shop", "env": {"API_KEY": key}})
    secrets = house.service.find.secrets_of_worker(house.put())
    assert secrets >= {"only-in-the-code", "the-replaced-key", "the-present-key"}
