"""The packages that a Dockerfile installs, compared with those of a bundle."""

import pytest

from cyme.cli.project.reading import Purpose
from cyme.cli.shipping.production import Difference, difference, unlisted
from cyme.client.replies.releases import BundleInfo
from tests.cli.dev.projects import read, write

SHOP = {"shop.py": "from celery import Celery\napp = Celery()\n"}
OFFERS = {
    "unused_extras": ["pdf", "s3"],
    "unused_groups": ["dev", "docs", "worker"],
    "unused_files": ["requirements/worker.txt", "requirements_worker.txt"],
}
STAGES = """
FROM python AS base
RUN poetry install --only main -E pdf
FROM base AS with-dev
RUN poetry install
FROM with-dev AS wheel
FROM base AS release
COPY --from=wheel /dist /dist
FROM base AS dev
RUN poetry install --with dev
"""


def found(directory, file, files):
    write(directory, {**SHOP, **files})
    bundle = BundleInfo({"file": file, **OFFERS})
    differs = difference(read(directory, purpose=Purpose.DEPLOY), bundle)
    return differs and (differs.flags, differs.is_clear)


@pytest.mark.parametrize(
    ("file", "command", "flags"),
    [
        ("uv.lock", "--mount=type=cache,target=/c \\\n # why\n uv sync --locked", "--group dev"),
        ("uv.lock", "uv sync --no-dev --extra=pdf --group worker", "--extra pdf --group worker"),
        ("uv.lock", "uv sync --no-default-groups --all-extras --no-extra pdf", "--extra s3"),
        ("uv.lock", "pip install uv && uv sync --no-dev", None),
        ("uv.lock", "UV_NO_DEV=1 uv sync", None),
        ("uv.lock", "uv export --no-dev -o w.txt; pip install -r requirements_worker.txt", None),
        ("poetry.lock", "poetry install --no-root", "--group dev --group worker"),
        ("poetry.lock", "poetry install --without dev,worker --with docs", "--group docs"),
        ("poetry.lock", "poetry install --only main --extras 'pdf S3'", "--extra pdf --extra s3"),
        ("poetry.lock", "poetry install --no-dev", None),
        ("poetry.lock", "poetry export --with worker > all.txt", "--group worker"),
        ("Pipfile.lock", "pipenv install --system --dev", "--group dev"),
        ("Pipfile.lock", "pipenv sync", None),
        ("pyproject.toml", "python -m pip install -e '.[pdf]'", "--extra pdf"),
        ("requirements.txt", "pip install -r requirements.txt", None),
        (
            "requirements.txt",
            "pip install -U pip && pip3 install -r /tmp/worker.txt",
            "--requirements requirements/worker.txt",
        ),
    ],
)
def test_one_command_is_clear(tmp_path, file, command, flags):
    files = {"Dockerfile": f"FROM python\nRUN {command}\n"}
    files["pyproject.toml"] = "[tool.poetry.group.docs]\noptional = true"
    assert found(tmp_path, file, files) == (flags and (flags, True))


@pytest.mark.parametrize(
    ("file", "command"),
    [
        ("uv.lock", 'if [ -n "$DEBUG" ]; then uv sync; fi'),
        ("uv.lock", "uv sync $OPTIONS"),
        ("uv.lock", "uv sync --no-dev --extra pdf && uv sync --no-dev"),
        ("uv.lock", "pip install -r requirements_worker.txt"),
        ("requirements.txt", "pip install -r requirements.txt -r requirements_worker.txt"),
    ],
)
def test_a_doubt_is_only_named(tmp_path, file, command):
    _, is_clear = found(tmp_path, file, {"Dockerfile": f"FROM python\nRUN {command}\n"})
    assert not is_clear


def test_the_stages_for_development_do_not_count(tmp_path):
    assert found(tmp_path, "poetry.lock", {"Dockerfile": STAGES}) == ("--extra pdf", True)


def test_the_image_of_the_workers_comes_first(tmp_path):
    files = {
        "Dockerfile": "FROM python\nRUN uv sync",
        "Dockerfile.worker.dev": "FROM python\nRUN uv sync --all-groups",
        "docker/worker.Dockerfile": "ARG PART=s3\nFROM python\nRUN uv sync --no-dev --extra $PART",
    }
    assert found(tmp_path, "uv.lock", files) == ("--extra s3", True)


def test_a_project_may_have_no_default_group(tmp_path):
    files = {"Dockerfile": "FROM python\nRUN uv sync"}
    files["pyproject.toml"] = "[tool.uv]\ndefault-groups = []"
    assert found(tmp_path, "uv.lock", files) is None


def test_a_contributed_image_comes_after_the_project_s_own(tmp_path):
    files = {
        "contrib/Dockerfile": "FROM python\nRUN uv sync",
        "docker/release/Dockerfile": "FROM python\nRUN uv sync --no-dev --extra pdf",
    }
    assert found(tmp_path, "uv.lock", files) == ("--extra pdf", True)


@pytest.mark.parametrize(
    ("file", "dockerfile", "command"),
    [
        ("uv.lock", "notes", "uv sync"),
        ("uv.lock", "Dockerfile.dev", "uv sync"),
        ("uv.lock", "Dockerfile", "uv sync --no-dev --extra unknown"),
        ("uv.lock", "Dockerfile", "poetry install --with worker"),
        (None, "Dockerfile", "pip install -r requirements_worker.txt"),
    ],
)
def test_what_is_not_for_this_bundle_in_production_adds_nothing(
    tmp_path, file, dockerfile, command
):
    assert found(tmp_path, file, {dockerfile: f"FROM python\nRUN {command}\n"}) is None


def test_poetry_installs_a_declared_group_unless_it_is_optional(tmp_path):
    files = {"Dockerfile": "FROM python\nRUN poetry install --without dev"}
    files["pyproject.toml"] = "[tool.poetry.group]\ndocs.optional = true\nworker.optional = false"
    assert found(tmp_path, "poetry.lock", files) == ("--group worker", True)


def test_a_request_for_the_packages_of_production_resets_no_other_choice():
    differs = Difference(origin="", requirements=None, extras=["pdf"], groups=[], is_clear=True)
    assert differs.choices(BundleInfo({"extras": ["s3"]})) == {"extras": ["s3", "pdf"]}


@pytest.mark.parametrize(
    ("file", "names"), [("uv.lock", {"Dockerfile": ["lxml"]}), (None, {})], ids=["lock", "none"]
)
def test_only_the_names_that_pip_adds_to_a_file_of_dependencies_are_unlisted(tmp_path, file, names):
    commands = "pipenv install arrow && pip install lxml ./wheels/a.whl"
    write(tmp_path, {**SHOP, "Dockerfile": f"FROM python\nRUN {commands}\n"})
    assert unlisted(read(tmp_path, purpose=Purpose.DEPLOY), BundleInfo({"file": file})) == names
