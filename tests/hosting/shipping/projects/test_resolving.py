"""A project becomes a lock, perhaps with a warning, or is refused with advice."""

import pytest

from cyme.hosting.shipping.locks import ITSELF
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.resolving import NO_LOCK, Resolver
from cyme.models.requests.bundles import Choices
from tests.hosting.shipping.projects.workshop import PINS, PYTHON
from tests.hosting.shipping.test_dependencies import PROJECT, write

PLAIN = {"requirements.txt": "celery"}
LOCK = '[[package]]\nname = "celery"\nversion = "5.5"\n'
OUTDATED = LOCK + '[metadata]\ncontent-hash = "earlier"'
UV = {
    "uv.lock": '[[package]]\nname = "shop"',
    "pyproject.toml": PROJECT + 'dependencies = ["celery"]',
}


def of_poetry(versions="^5", lock=LOCK):
    project = f'[tool.poetry]\nname = "shop"\n[tool.poetry.dependencies]\ncelery = "{versions}"\n'
    return {"poetry.lock": lock, "pyproject.toml": project}


def package_of_poetry(more="[build-system]"):
    files = of_poetry()
    return {**files, "pyproject.toml": files["pyproject.toml"] + more, "shop.py": ""}


@pytest.fixture
def resolve(workshop):
    """Return the lock of some files, and the warnings."""

    def resolve(files, earlier=NO_LOCK, **choices):
        write(workshop.code, files)
        resolver = Resolver(workshop.tools, workshop.code, "", Choices(**choices), earlier)
        return resolver.lock(has_own_python=False), " ".join(resolver.warnings)

    return resolve


# --- versions ------------------------------------------------------------------------------------


def test_a_project_is_resolved_again_only_after_a_change(resolve, workshop):
    lock, warnings = resolve(PLAIN)
    assert (lock.pins, warnings) == (PINS, "")
    assert resolve(PLAIN, lock) == (lock, "")
    assert len(workshop.calls_of("resolving")) == 1
    resolve({"requirements.txt": "celery\nredis"}, lock)
    assert len(workshop.calls_of("resolving")) == 2


def test_the_versions_of_a_lock_are_taken_as_they_are(resolve, workshop):
    lock, warnings = resolve(of_poetry())
    assert (lock.pins, warnings, workshop.calls_of("resolving")) == ("celery==5.5", "", [])


@pytest.mark.parametrize(
    ("more", "end"), [({}, "exit code 1"), ({"setup.py": ""}, "another file, such as setup.py")]
)
def test_a_failed_resolution_names_another_file_if_there_is_one(resolve, workshop, more, end):
    workshop.fails["resolving"] = "No solution"
    with pytest.raises(BuildFailed, match=f"{end}$"):
        resolve(PLAIN | more)


def test_a_patch_of_python_that_cannot_be_had_gives_way_to_another(resolve):
    lock, warnings = resolve({**PLAIN, ".python-version": "3.11.2"})
    assert lock.python == "3.11"
    assert warnings.endswith(f"nor download. The workers get {PYTHON}.")


# --- refusals ------------------------------------------------------------------------------------


def test_a_local_package_that_was_not_shipped_is_refused(resolve):
    with pytest.raises(BuildFailed, match=r"needs \.\./money, which the shipped files lack"):
        resolve({"requirements.txt": "../money"})


def test_an_unknown_group_is_refused(resolve):
    with pytest.raises(BuildFailed, match="has no group lint"):
        resolve(PLAIN, groups=("lint",))


def test_an_empty_name_selects_no_group(resolve):
    lock, _ = resolve(PLAIN, groups=("",))
    assert lock.groups == ()


# --- stale locks ---------------------------------------------------------------------------------


def test_a_lock_that_does_not_satisfy_its_project_is_refused_unless_frozen(resolve):
    files = {**of_poetry("^6", OUTDATED), "requirements-docs.txt": ""}
    with pytest.raises(BuildFailed, match=r"asks for celery\^6.* as it is with --frozen$"):
        resolve(files)
    lock, warnings = resolve(files, frozen=True)
    assert lock.pins == "celery==5.5"
    assert warnings.endswith("Renew it with 'poetry lock'.")


def test_a_stale_lock_that_satisfies_its_project_is_installed(resolve):
    _, warnings = resolve(of_poetry(lock=OUTDATED))
    assert warnings.endswith("still satisfy the project, and are installed.")


@pytest.mark.parametrize(("versions", "file"), [("^5", "poetry.lock"), ("^6", "requirements.txt")])
def test_requirements_replace_only_a_lock_that_was_abandoned(resolve, versions, file):
    lock, _ = resolve(of_poetry(versions, OUTDATED) | PLAIN)
    assert lock.file == file


def test_a_lock_of_uv_is_stale_only_if_uv_agrees_and_is_never_replaced(resolve, workshop):
    lock, warnings = resolve(UV | PLAIN)
    assert (lock.file, warnings) == ("uv.lock", "")
    workshop.fails["checking"] = "It needs to be updated"
    with pytest.raises(BuildFailed, match=r"--requirements requirements\.txt takes that file"):
        resolve(UV | PLAIN)


# --- the project itself --------------------------------------------------------------------------


def test_the_installation_of_the_project_is_tried_once(resolve, workshop):
    lock, _ = resolve(package_of_poetry())
    again, _ = resolve(package_of_poetry(), lock)
    assert again.pins == f"celery==5.5{ITSELF}"
    assert len(workshop.calls_of("installing the project")) == 1


def test_a_project_without_a_build_system_is_not_installed(resolve):
    lock, warnings = resolve(package_of_poetry(more=""))
    assert lock.pins == "celery==5.5"
    assert warnings.endswith("pyproject.toml has no [build-system].")


def test_a_project_that_does_not_build_is_left_out_with_its_last_error(resolve, workshop):
    workshop.fails["installing"] = "Building shop\nOSError: no README\nhint: ask its author"
    lock, warnings = resolve(package_of_poetry())
    assert lock.pins == "celery==5.5"
    assert warnings.endswith("it does not build: OSError: no README")
