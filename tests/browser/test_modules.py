"""Modules of the page that decide and touch nothing: asked in the browser that runs them."""

import pytest

from cyme.base.text.sizes import bytes_in, size_text
from cyme.models.worker_options import OPTIONS, OptionKind, read_arguments, without_beat
from tests.browser.conftest import opening

PLAIN = {
    "name": "w", "own": [], "queues": ["a"], "pool": "prefork", "is_enabled": True, "env": None,
    "min_concurrency": 1, "max_concurrency": 1, "celery_app": None, "arguments": None,
}  # fmt: skip


@pytest.fixture(scope="module")
def page(browser, kept_pages, cluster):
    with opening(browser, kept_pages) as open_page:
        yield open_page(cluster[0], "/admin/about")


def ask(page, module, expression, given=None):
    """Return what an expression over a module ``m`` and a value ``given`` comes to."""
    return page.evaluate(
        f"async ([module, given]) => {{ const m = await fromPage(module); return ({expression})}}",
        [module, given],
    )


def test_texts_of_a_form_become_values_or_faults(page):
    read = """given.map(([name, text, before]) =>
        m.readText(m.fieldsOf("instance").find((field) => field.name === name), text, before))"""
    known = {"url": "redis://:********@h:1/0", "password": "p"}
    values = [
        ("max_concurrency", " 12 ", None, 12),
        ("pool", "", None, None),
        ("queues", "b, a b", None, ["b", "a"]),
        ("disabled_additions", "limits cancel", None, ["cancel", "limits"]),
        ("is_enabled", "false", None, False),
        ("labels", "zone=a, disk=ssd", None, {"zone": "a", "disk": "ssd"}),
        ("env", "A=1\nB=x=y\n\nC=", None, {"A": "1", "B": "x=y", "C": ""}),
        ("env", 'KEY="one\\ntwo "\nQ="\\"q\\""', None, {"KEY": "one\ntwo ", "Q": '"q"'}),
        ("queues", "mail:high, a/b", None, ["mail:high", "a/b"]),
        ("broker", "amqp://u:p@h//", None, "amqp://u:p@h//"),
        (
            "broker", "redis://:********@i:1/0", known,
            {"url": "redis://:********@i:1/0", "password": "p"},
        ),
    ]  # fmt: skip
    got = ask(page, "instances/worker-fields", read, [list(each[:3]) for each in values])
    assert got == [{"value": each[3]} for each in values]
    faulty = [
        ("max_concurrency", "0", None),
        ("max_concurrency", "1e9", None),
        ("stop_timeout", "5 minutes", None),
        ("labels", "zone", None),
        ("env", "no variable", None),
        ("disabled_additions", "limit", None),
        ("env", 'KEY="one', None),
        ("workdir", "here", None),
        ("workdir", "/a/../b", None),
        ("broker", "localhost", None),
        ("broker", "redis://:********@i:1/0", {"url": "", "password": "********"}),
        ("result_backend", "redis://:********@i:1/0", None),
    ]
    got = ask(page, "instances/worker-fields", read, [list(each) for each in faulty])
    assert [sorted(each) for each in got] == [["fault"]] * len(faulty), got


def test_sizes_are_read_and_shown_as_the_branch_does(page):
    texts = ["1.5G", "512m", "512MiB", "2 GB", ".5Gi", "1.1G", "1048577", "1,5G", "1.5", "G"]
    both = """given.map((text) => { const field = { kind: "size", most: 2 ** 50 };
        const { value = null } = m.readText(field, text);
        return [value, m.textOf(field, value)]; })"""
    sizes = map(bytes_in, texts)
    expected = [[size, size_text(size) if size else ""] for size in sizes]
    assert ask(page, "instances/worker-fields", both, texts) == expected


def test_what_a_form_shows_is_read_as_it_was(page):
    again = """(() => { const field = m.fieldsOf("instance").find((each) => each.name === "env");
        return m.readText(field, m.textOf(field, given)).value; })()"""
    env = {"KEY": "-----BEGIN\nA=b\n", "QUOTED": '"x"', "SPACED": " x ", "PLAIN": 'a "b" \\ c'}
    assert ask(page, "instances/worker-fields", again, env) == env


def test_it_is_not_called_calm_what_could_not_be_looked_at(page):
    view = """(async () => { const api = { get: async () => given };
        const view = m.diagnosisView({ api, signal: AbortSignal.abort() }, "orders");
        await view.ask();
        return [view.node.querySelector(".notice").dataset.kind, view.node.textContent]; })()"""
    why = {"findings": [], "ruled_out": [], "unknown": ["redis:// is away"]}
    unsure = {**why, "is_whole": False, "summary": "It could not be found out."}
    kind, text = ask(page, "diagnosis/diagnosis", f"await {view}", unsure)
    assert (kind, "could not be found out" in text, "is away" in text) == ("warn", True, True)
    calm = {**why, "is_whole": True, "summary": "orders is empty."}
    kind, text = ask(page, "diagnosis/diagnosis", f"await {view}", calm)
    assert (kind, "orders is empty" in text) == ("ok", True)


def test_the_first_steps_name_the_app_that_has_code(page):
    commands = """(() => { const store = (rows) => ({ all: () => rows, size: rows.length });
        const live = { apps: store([{ name: "one" }, { name: "two", celery_app: "x" }]),
          instances: store([]), vitals: { get: () => null } };
        const session = { open: true, may: () => true };
        const place = document.createElement("div");
        m.firstSteps({ live, href: () => "", session }, place).update();
        return place.textContent; })()"""
    assert "cyme scale two 1" in ask(page, "diagnosis/first-steps", commands)


def test_differences_tell_what_happens_and_hide_secrets(page):
    differ = "m.differences(given.noun, given.before, given.changes, given.app ?? null)"

    def effects(changes, **given):
        found = ask(page, "instances/worker-diff", differ, {
            "noun": "instance", "before": {**PLAIN, **given}, "changes": changes,
        })  # fmt: skip
        return {each["field"]["name"]: each["effect"] for each in found}

    assert effects({"queues": ["a"], "max_concurrency": 3}) == {"max_concurrency": "live"}
    assert effects({"max_concurrency": 3}, pool="threads") == {"max_concurrency": "restart"}
    assert effects({"max_concurrency": 3, "pool": "solo"}) == {
        "pool": "restart",
        "max_concurrency": "restart",
    }
    assert effects({"pool": "prefork"}) == {"pool": "none"}
    assert effects({"is_enabled": False, "arguments": "-E"}) == {
        "is_enabled": "start-stop",
        "arguments": "restart",
    }
    before = {"pool": None, "env": {"KEY": "old-secret", "GONE": "x"}}
    (found,) = ask(page, "instances/worker-diff", differ, {
        "noun": "app", "before": before, "changes": {"env": {"KEY": "new-secret", "NEW": "y"}},
    })  # fmt: skip
    assert "secret" not in found["from"] + found["to"]
    assert found["from"].splitlines() == ["GONE=(hidden)", "KEY=(hidden)"]
    assert found["to"].splitlines() == ["KEY=(another value)", "NEW=(hidden)"]


def test_the_form_of_an_instance_edits_only_its_own_variables(page):
    row = {**PLAIN, "own": ["env"], "env": {"MODEL": "x", "GPU": "1"}, "own_env": {"GPU": "1"}}
    old = {**row, "name": "old", "env": {"GPU": "1"}, "unset_env": ["*"]}
    form = """(() => {
        const form = new m.WorkerForm({ noun: "instance", before: given, role: "admin" });
        const texts = [form.fields.env.input.value, form.fields.unset_env.input.value];
        form.fields.unset_env.input.value = "";
        return [...texts, form.read().values]; })()"""
    assert ask(page, "instances/worker-form", form, row) == ["GPU=1", "", {}]
    assert ask(page, "instances/worker-form", form, old) == ["GPU=1", "*", {"unset_env": []}]
    fate = """m.consequences(
        m.differences("app", { env: null }, { env: { A: "1" } }), given, { ofApp: true })"""
    assert ask(page, "instances/worker-diff", fate, [row, old])["restarting"] == ["w"]


def test_a_change_of_an_app_passes_over_what_instances_say_themselves(page):
    fate = """m.consequences(
        m.differences("app", given.app, given.changes), given.rows, { ofApp: true })"""
    rows = [
        {**PLAIN, "name": "follows"},
        {**PLAIN, "name": "says", "own": ["pool"]},
        {**PLAIN, "name": "rests", "own": ["is_enabled"], "is_enabled": False},
    ]
    given = {"app": {"pool": None}, "changes": {"pool": "gevent"}, "rows": rows}
    found = ask(page, "instances/worker-diff", fate, given)
    assert {name: each for name, each in found.items() if each} == {
        "restarting": ["follows"],
        "waiting": ["rests"],
    }
    given["changes"] = {"is_enabled": False}
    found = ask(page, "instances/worker-diff", fate, given)
    assert {name: each for name, each in found.items() if each} == {"stopping": ["follows", "says"]}


def test_an_instance_starts_or_stops_only_if_is_enabled_changes_for_it(page):
    fate = """m.consequences(
        m.differences("app", given.app, given.changes), [given.row], { ofApp: true })"""

    def fates(was, **changes):
        row = {**PLAIN, "is_enabled": was is not False}
        given = {"app": {"is_enabled": was}, "changes": changes, "row": row}
        return [
            name for name, each in ask(page, "instances/worker-diff", fate, given).items() if each
        ]

    assert fates(False, is_enabled=None) == ["starting"]
    assert fates(True, is_enabled=False) == ["stopping"]
    assert fates(True, is_enabled=None) == []
    assert fates(None, is_enabled=True, pool="gevent") == ["restarting"]


def test_the_page_removes_a_beat_as_the_branch_does(page):
    flags = [each for each in OPTIONS if each.kind is OptionKind.FLAG and each.role]
    texts = [f"{name}B" for each in flags for name in each.names if len(name) == 2]
    texts += ["", "-E", "-B", "-E --beat -l info", "-BE", "-BlDEBUG", "-lDEBUG", "-sB", "-B -B"]
    texts += ["'-B'", '"--beat" -E', r"-\B", r"-E\B", "-'EB'", "-Bs'a B'", "--tag 'a -B b' -B"]
    found = ask(page, "instances/scaling", "given.map(m.withoutBeat)", texts)
    for text, others in zip(texts, found, strict=True):
        assert read_arguments(others) == read_arguments(without_beat(text)), text


def test_lines_are_cut_levelled_and_merged(page):
    cut = """(() => { const cutter = new m.LineCutter();
        return [...given.map((chunk) => cutter.take(chunk)), cutter.end()]; })()"""
    assert ask(page, "logs/log-lines", cut, ["a\nb", "c\r\nd\n", "e"]) == [
        ["a"],
        ["bc", "d"],
        [],
        ["e"],
    ]
    coloured = [r"\x1b[1;31mERROR\x1b[0m at \x1b]0;", "\n", r"C:\x1b\[a]"]
    plain = [[], [r"ERROR at \x1b]0;"], [], [r"C:\x1b\[a]"]]
    assert ask(page, "logs/log-lines", cut, coloured) == plain
    level = "given.map((line) => m.levelOf(line))"
    lines = [
        "[2026-11-21 10:00:00,000: ERROR/MainProcess] no",
        "[2026-11-21 10:00:00,000: WARNING/MainProcess] ERROR is a word here",
        "an ERROR that is only told of",
        "  File 'x', line 3",
    ]
    assert ask(page, "logs/log-lines", level, lines) == ["error", "warning", "", ""]
    merge = "m.mergedLogs(new Map(given))"
    one, two = "[2026-11-21 10:00:0{},000: INFO/M] x", "[2026-11-21 10:00:0{},500: INFO/M] y"
    found = ask(page, "logs/log-lines", merge, [
        ["a", [one.format(1), "rest of it", one.format(3)]], ["b", [two.format(1), two.format(2)]],
    ])  # fmt: skip
    assert found == [
        {"source": "a", "texts": [one.format(1), "rest of it"]},
        {"source": "b", "texts": [two.format(1), two.format(2)]},
        {"source": "a", "texts": [one.format(3)]},
    ]


def test_jobs_go_on_past_those_that_fail_and_begin_no_more_when_stopped(page):
    run = """(async () => {
        const stop = new AbortController();
        let atOnce = 0, most = 0;
        const outcome = await m.runConcurrently([...Array(12).keys()], async (item) => {
          most = Math.max(most, ++atOnce);
          await new Promise((resolve) => setTimeout(resolve));
          atOnce -= 1;
          if (item === 2) throw new Error("no");
          if (item === 6) stop.abort();
        }, { signal: stop.signal });
        return { most, failed: outcome.failed.map((each) => each.item), left: outcome.left };
    })()"""
    found = ask(page, "widgets/concurrently", f"await {run}")
    assert found["failed"] == [2]
    assert found["most"] == 4
    assert 11 in found["left"]


def test_events_lead_to_what_they_are_about(page):
    address = """given.map((event) =>
        m.subjectOf(event, (...parts) => parts.join("/")).getAttribute("href"))"""
    unconsumed = {"alert": "queue-unconsumed", "subject": "reports"}
    failed = {"alert": "branch-failed", "subject": "branch2"}
    events = [
        ({"kind": "instance.failed", "app": "shop", "instance": "mailer"}, "instances/mailer"),
        ({"kind": "alert.firing", "app": "shop", "data": unconsumed}, "queues/shop/reports"),
        ({"kind": "alert.firing", "branch": "branch1", "data": failed}, "branches/branch2"),
        ({"kind": "branch.failed", "branch": "branch2"}, "branches/branch2"),
        ({"kind": "app.created", "app": "shop", "branch": "branch1"}, "apps/shop"),
    ]
    assert ask(page, "widgets/event-row", address, [event for event, _ in events]) == [
        place for _, place in events
    ]


def test_when_something_runs_is_said_in_words_where_it_is_simple(page):
    words = {
        "* * * * *": "every minute",
        "*/5 * * * mon-fri": "every 5 minutes, Monday to Friday",
        "*/7 * * * *": "",
        "5 */2 * * *": "every 2 hours at :05",
        "30 8,20 * * *": "every day at 08:30 and 20:30",
        "0 8 * * 1,thu": "on Monday and Thursday at 08:00",
        "0 0 1 * *": "on day 1 of every month at 00:00",
        "0 6 24 dec *": "every 24 December at 06:00",
        "@weekly": "on Sunday at 00:00",
        "0 8 1 * mon": "",
        "*/5 8-17 * * *": "",
        "no expression": "",
    }
    assert ask(page, "schedules/schedule-words", "given.map(m.describeCron)", list(words)) == [
        *words.values()
    ]
    seconds = [60, 300, 90, 86_400, 1.5]
    assert ask(page, "schedules/schedule-words", "given.map(m.describeInterval)", seconds) == [
        "every minute", "every 5 minutes", "every 90 seconds", "every day", "every 1.5 seconds",
    ]  # fmt: skip


def test_nothing_waits_in_an_empty_queue(page):
    queues = [{"depth": 0, "oldest_s": 0.0}, {"depth": 2, "oldest_s": 7.0}, None]
    assert ask(page, "format", "given.map(m.oldestWait)", queues) == ["–", "7 s", "–"]  # noqa: RUF001 - the page's dash
    assert ask(page, "format", "m.oldestWait({ depth: 2, oldest_s: null })") == "not known"


def test_a_moment_says_in_which_zone_it_is(page):
    assert ask(page, "format", "m.moment(given)", 1_795_301_060.0) == (
        ask(page, "format", "m.day(given)", 1_795_301_060.0)
        + page.evaluate(
            """' ' + new Intl.DateTimeFormat('en-GB', { timeZoneName: 'short' })
                 .formatToParts(1795301060000).find((part) => part.type === 'timeZoneName').value"""
        )
    )


def test_whoever_logs_out_is_in_no_trouble(page):
    kinds = ["session.ended", "instance.killed", "worker.ended", "instance.failed", "session.began"]
    tones = ask(page, "widgets/event-row", "given.map((kind) => m.toneOfKind(kind))", kinds)
    assert tones == ["info", "warn", "warn", "bad", "info"]


def test_a_task_gets_its_own_lines_of_a_log_and_no_others(page):
    def own(lines, records=()):
        read = """((own) => (given[0].forEach((line) => own.take(line)), own.with(given[1])))(
            new m.TaskLines("id1"))"""
        return ask(page, "logs/task-lines", read, [lines, records])

    mine, other = '{"event": "a", "task_id": "id1"}', '{"task_id": "id2", "parent_task_id": "id1"}'
    assert own([mine, other, '{"event": "b"}']) == [mine]
    failure = ["[t: ERROR/P] Task a[id1] raised", "Traceback (most recent", "  File", "KeyError"]
    others = ["[t: INFO/P] b[id2]: sent a[id1]", "Task b[id2] succeeded in 1s: {'task_id': 'id1'}"]
    assert own([*failure, "printed by another", *others]) == failure
    began, ended = "Task a[id1] received", "Task a[id1] succeeded in 1s"
    for records in ([["own", "more"]], [["own", "more"], [ended]]):
        assert own([began, "sent id1", "own", ended], records) == [began, "own", "more", ended]
    levels = ['{"level": "error"}', "ts=1 level=warn", "  level=error"]
    assert ask(page, "logs/log-lines", "given.map(m.levelOf)", levels) == ["error", "warning", ""]


NUMBERS = '[1234567890123456789,10.0,-0.0,1e100,7,{"a":[-123456789012345678901234567890]}]'


def test_a_field_of_json_keeps_its_numbers_and_a_number_is_no_object(page):
    read = """[Array.isArray, m.isMap].flatMap((isRight) =>
        given.map((text) => JSON.stringify(m.readJson({ value: () => text }, isRight, "no"))))"""
    refused = '{"fault":"no"}'
    got = ask(page, "tasks/task-fields", read, [NUMBERS, "10.0"])
    assert got == [f'{{"value":{NUMBERS}}}', refused, refused, refused]


def test_a_reply_keeps_the_numbers_of_values_and_its_own_figures_stay_numbers(page):
    body = f'[{{"every":10.0,"args":{NUMBERS},"last":{{"result":2.0,"runtime_s":2.0}}}}]'
    page.route(
        "**/a-reply", lambda route: route.fulfill(body=body, content_type="application/json")
    )
    got = ask(page, "api", "JSON.stringify(await m.api.get('/a-reply'))")
    assert got == f'[{{"every":10,"args":{NUMBERS},"last":{{"result":2.0,"runtime_s":2}}}}]'


def test_a_result_with_a_status_code_is_shown_whole(page):
    result = {"state": "SUCCESS", "result": {"status_code": 200, "order": 4711}}
    assert '"order": 4711' in ask(
        page, "tasks/task-view", "m.resultView(given).textContent", result
    )


def test_an_old_browser_refuses_the_numbers_that_it_would_change(cluster, open_page):
    page = open_page(cluster[0], "/admin/about", alone=True)
    page.add_init_script("delete JSON.rawJSON; delete JSON.isRawJSON")
    page.reload()
    read = "given.map((text) => m.readJson({ value: () => text }, Array.isArray, 'no'))"
    kept, *refused = ask(page, "tasks/task-fields", read, ['[7, "1.0"]', "[10.0]", f"[{2**63}]"])
    assert kept == {"value": [7, "1.0"]}
    assert all("This browser may change" in each["fault"] for each in refused)
