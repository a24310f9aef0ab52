"""Generated values reach a real task unchanged through each interface, and come back unchanged.

Values are compared by ``ascii``, because Python finds 10 equal to 10.0, and 0.0 to -0.0.
"""

import json
import random
import struct
from math import isfinite

import pytest
import yaml
from playwright.sync_api import expect

from cyme.client import Client
from tests.browser.actions import GO, WORKER_MS, dialog, no_dialog, press
from tests.system.command import Cyme
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.redis, pytest.mark.timeout(300)]

SEED = 7
APP = "echo"

APPLICATION = """
import os
from celery import Celery

app = Celery("echo", backend=os.environ["RESULTS"])

@app.task(name="note", bind=True)
def note(self, *args, fails=False, **kwargs):
    with open("part-" + self.request.id, "w") as file:
        file.write(ascii([list(args), kwargs]))
    os.rename("part-" + self.request.id, self.request.id)
    if fails:
        raise ValueError("as asked")
    return [args, kwargs]
"""

NUMBERS = [1234567890123456789, 2**53 + 1, 2**64, -(2**63) - 1, 10**400, 10.0, -0.0, 1e100, 5e-324]
TEXTS = ["", " a ", "\0", "a\r\n\t", "\x7f\x85\u2028\u2029", "\U0001f9d1\u200d\U0001f680",
         "e\u0301", "\u00e9", "\ufeff\uffff\U0010ffff", "\u202eabc", "10.0", "null", "${HOME} $$",
         "'\"\\", "<b>", "\\ud800"]  # fmt: skip


def text_of(draw):
    ranges = [(0, 0x7F), (0x80, 0xD7FF), (0xE000, 0xFFFF), (0x10000, 0x10FFFF)]
    return "".join(chr(draw.randint(*draw.choice(ranges))) for _ in range(draw.randrange(8)))


def float_of(draw):
    (number,) = struct.unpack("d", draw.randbytes(8))
    return number if isfinite(number) else 0.5


def value_of(draw, depth=2):
    kinds = [
        lambda: draw.choice([-1, 1]) * draw.getrandbits(draw.choice([8, 54, 64, 65, 200])),
        lambda: float(draw.getrandbits(draw.choice([8, 60]))),
        lambda: float_of(draw),
        lambda: text_of(draw),
        lambda: draw.choice([True, False, *NUMBERS, *TEXTS]),
        lambda: [value_of(draw, depth - 1) for _ in range(draw.randrange(4))],
        lambda: {f"${text_of(draw)}": value_of(draw, depth - 1) for _ in range(draw.randrange(4))},
    ]
    return draw.choice(kinds if depth else kinds[:-2])()


def typed(value):
    """Return JSON as a user types it: only control characters are escaped."""
    return json.dumps(value, ensure_ascii=False)


@pytest.fixture
def call(request):
    """Return positional and keyword arguments, different ones for each test."""
    draw = random.Random(f"{SEED} {request.node.name}")
    args = [*NUMBERS, *TEXTS, *(value_of(draw) for _ in range(60))]
    return [args, {"nothing": None} | {f"k{at}": value_of(draw) for at in range(40)}]


@pytest.fixture(scope="module")
def room(workshop, redis_url, tmp_path_factory):
    """Return the directory of a running worker, in which each task leaves its arguments."""
    room = tmp_path_factory.mktemp(APP)
    (room / "echo.py").write_text(APPLICATION)
    settings = {"broker": redis_url, "env": {"RESULTS": redis_url}, "show_arguments": True}
    workshop.put(f"/{APP}/", celery_app="echo", workdir=str(room), **settings)
    workshop.put(f"/{APP}/instances/parrot/", max_concurrency=1)
    workshop.running(APP, "parrot")
    yield room
    workshop.ask("DELETE", f"/{APP}/instances/parrot/")


@pytest.fixture
def got(room):
    def read(uuid):
        eventually((room / uuid).exists, 60)
        return (room / uuid).read_text()

    return read


@pytest.fixture
def client(workshop, room):
    return Client(workshop.url)


@pytest.fixture
def cyme(workshop, room):
    return lambda *words, **options: Cyme()("--url", workshop.url, "-a", APP, *words, **options)


def send(branch, body):
    headers = {"Content-Type": "application/json"}
    return branch.ask("POST", f"/{APP}/tasks/", body=body.encode(), headers=headers)


def test_the_api(workshop, got, call):
    uuid = send(workshop, typed({"name": "note", "args": call[0], "kwargs": call[1]})).json["uuid"]
    assert got(uuid) == ascii(call)
    assert ascii(workshop.get(f"/{APP}/query/{uuid}/wait/?timeout=30")["result"]) == ascii(call)


@pytest.mark.parametrize(
    ("value", "why"),
    [('"\\ud800"', "unpaired surrogate"), ("1e400", "too large"), ("9" * 5000, "too long")],
    ids=["surrogate", "float", "digits"],
)
def test_the_api_refuses_what_it_would_change(workshop, room, value, why):
    reply = send(workshop, f'{{"name": "note", "args": [{value}]}}')
    assert reply.status == 400
    assert why in reply.json["detail"]


def test_the_client(client, got, call):
    task = client.apps.of(APP).tasks.send("note", *call)
    assert got(task.uuid) == ascii(call)
    assert ascii(task.wait(30).value) == ascii(call)


def test_a_correction_of_another_field(client, got, call):
    failed = client.apps.of(APP).tasks.send("note", call[0], call[1] | {"fails": True})
    got(failed.uuid)
    eventually(lambda: any(it.uuid == failed.uuid for it in client.tasks(state="FAILURE")), 60)
    assert got(client.correct(failed.uuid, kwargs={"fails": False}).uuid) == ascii(call)


@pytest.mark.parametrize(
    ("options", "read"),
    [
        ((), json.loads),
        (("-o", "json"), lambda text: json.loads(text)["result"]),
        (("-o", "yaml"), lambda text: yaml.safe_load(text)["result"]),
    ],
    ids=["text", "json", "yaml"],
)
def test_the_command(cyme, got, call, options, read):
    keywords = [f"--kwarg={name}={typed(value)}" for name, value in call[1].items()]
    ran = cyme("send", "--wait", *options, *keywords, "--", APP, "note", *map(typed, call[0]))
    assert ascii(read(ran.out)) == ascii(call)


def test_the_command_sends_no_number_as_a_text(cyme):
    assert "5000 digits" in cyme("send", APP, "note", "9" * 5000, code=2).err


def test_a_schedule_of_the_command_and_its_fleet_file(
    workshop, cyme, got, call, tmp_path, monkeypatch
):
    given = (f"args={typed(call[0])}", f"kwargs={typed(call[1])}")
    cyme("create", "schedule", "typed", "task=note", "cron=@yearly", *given)
    cyme("set", "schedule", "typed", "cron=@monthly")
    assert got(cyme("run", "typed").out.strip()) == ascii(call)
    shown = yaml.safe_load(cyme("get", "schedule", "typed", "-o", "yaml").out)
    assert ascii([shown["args"], shown["kwargs"]]) == ascii(call)

    monkeypatch.setenv("CYME_TOKEN", workshop.admin_token)
    files = ("-f", str(tmp_path / "fleet.toml"), "--env-file", str(tmp_path / "fleet.env"))
    cyme("export", APP, *files)
    cyme("delete", "schedule", "typed", "--yes")
    cyme("apply", *files, "--yes")
    assert got(cyme("run", "typed").out.strip()) == ascii(call)


def fill_arguments(form, call):
    form.get_by_label("App").select_option(APP)
    form.get_by_label("Task").first.fill("note")
    form.get_by_label("Positional arguments").fill(typed(call[0]))
    form.get_by_label("Keyword arguments").fill(typed(call[1]))


def test_the_page(workshop, open_page, got, call):
    page = open_page(workshop, "/admin/tasks")
    page.get_by_role("button", name="Send a task").first.click()
    form = dialog(page, "Send a task")
    fill_arguments(form, call)
    with page.expect_response(lambda reply: reply.request.method == "POST") as sent:
        press(form, "Send")
    uuid = sent.value.json()["uuid"]
    assert got(uuid) == ascii(call)
    page.evaluate(GO, f"/admin/tasks/{APP}/{uuid}")
    result = page.locator(".task-result code")
    expect(result).to_be_visible(timeout=WORKER_MS)
    assert ascii(json.loads(result.text_content())) == ascii(call)
    expect(page.get_by_role("figure", name="Arguments")).to_contain_text("1234567890123456789, ")


def test_a_schedule_of_the_page(workshop, open_page, client, got, call):
    page = open_page(workshop, "/admin/schedules")
    press(page.locator(".screen-head"), "Create schedule")
    form = dialog(page, "Create a schedule")
    fill_arguments(form, call)
    form.get_by_label("Cron expression").fill("0 0 1 1 *")
    press(form, "Create")
    no_dialog(page)
    schedule = client.apps.of(APP).schedules.of("note")
    assert got(schedule.run().uuid) == ascii(call)

    page.evaluate(GO, f"/admin/schedules/{APP}/note")
    shown = page.locator("#main .code code")
    eventually(lambda: ascii(list(map(json.loads, shown.all_text_contents()))) == ascii(call), 30)

    press(page, "Edit")
    form = dialog(page, "Change note")
    form.get_by_label("Cron expression").fill("0 0 2 1 *")
    positional = form.get_by_label("Positional arguments")
    positional.fill(positional.input_value().replace("[", "[1.0,", 1))
    press(form, "Save")
    no_dialog(page)
    assert got(schedule.run().uuid) == ascii([[1.0, *call[0]], call[1]])
