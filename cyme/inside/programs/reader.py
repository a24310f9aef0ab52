"""Reports the settings of a Celery application; runs in the application's own interpreter.

Its arguments are how many seconds it has, and the arguments of ``cyme.inside.loading.load``. It
writes one literal of Python to its standard output; what the application prints goes to standard
error. If loading takes longer, the program ends there with a traceback.
"""

from __future__ import annotations

import faulthandler
import importlib
import os
import sys
import traceback
from typing import Any

from cyme.inside.loading import Loaded, accepts_pickle, load
from cyme.inside.programs.data_paths import data_paths, django_settings
from cyme.inside.programs.declared_queues import (
    queues_of,
    routes,
)
from cyme.inside.programs.lifecycle import lifecycle_hooks
from cyme.inside.programs.literals import NoLiteral, detail, literal_entries, number, plain
from cyme.inside.programs.loaded_files import LoadedFiles, own_packages
from cyme.inside.programs.periodic_tasks import (
    beat_entries,
    beat_periods_s,
    interval_tasks,
    is_beat_schedule_whole,
    single_beat_tasks,
)
from cyme.inside.programs.zone_names import name_of_zone
from cyme.inside.settings import is_set
from cyme.inside.strategies import has_own_strategy
from cyme.inside.worker_command import UnusableCommand
from cyme.worker_protocol import linux, system
from cyme.worker_protocol.additions import ADDITIONS
from cyme.worker_protocol.built_in_tasks import CELERY_TASKS
from cyme.worker_protocol.signatures import signature_of, signature_text

#: Settings that Cyme has defaults for, or shows. The application's values take precedence.
ASKED = (
    "accept_content", "broker_connection_max_retries", "broker_connection_retry_on_startup",
    "broker_heartbeat", "broker_read_url", "broker_transport_options", "broker_use_ssl",
    "broker_write_url", "control_exchange", "event_exchange", "redis_password",
    "redis_backend_credential_provider", "task_acks_late",
    "task_create_missing_queues", "task_serializer", "timezone", "worker_concurrency",
    "worker_direct", "worker_enable_remote_control", "worker_pool", "worker_prefetch_multiplier",
    "worker_proc_alive_timeout", "worker_send_task_events",
)  # fmt: skip

#: The command ``celery worker`` reads each of its options from a variable with this prefix.
OPTION_PREFIX = "CELERY_WORKER_"

#: The command ``celery`` takes the first of these variables for its option ``--broker``.
OF_BROKER_OPTION = ("BROKER_URL", "CELERY_BROKER")


#: Where ``os.environ`` looks for a variable, by the versions of Python.
OS_FILES = ("<frozen os>", os.__file__)


def broker_url(app: Any) -> str | None:
    """Return the URL of the broker that the application names, None if it names none."""
    url = None
    if "CYME_SETS_BROKER" in os.environ:
        # Celery would read these variables before the application's settings.
        for name in ("CELERY_BROKER_URL", "CELERY_BROKER_READ_URL"):
            os.environ.pop(name, None)
        url = next(filter(None, map(os.environ.get, OF_BROKER_OPTION)), None)
    url = url or app.conf.broker_read_url
    if not url:
        return None
    if not isinstance(url, str):
        return ";".join(url)
    if "://" not in url:
        return str(app.connection_for_read().as_uri(include_password=True))
    scheme, _, rest = url.partition("://")
    if scheme in ("http", "https") and app.conf.broker_transport:
        return f"{app.connection_for_read().transport.driver_type}://{rest}"
    return str(url)


def broker_of_senders(app: Any, variables: dict[str, str]) -> dict[str, str]:
    """Return where other programs send, if a variable names a broker only to Celery's command.

    ``variables`` are those from before the load, in which that command changes them.
    """
    variable = next((each for each in OF_BROKER_OPTION if variables.get(each)), "")
    url = None if "CYME_SETS_BROKER" in variables else variables.get("CELERY_BROKER_URL")
    url = url or app.conf.first("broker_url", "broker_host")
    url = ";".join(url) if isinstance(url, (list, tuple)) else str(url)
    return {"broker_variable": variable, "senders_url": url} if variable and "://" in url else {}


def lack_of_transport(app: Any) -> str:
    """Return why this interpreter cannot use the broker of its workers. It connects to nothing."""
    try:
        app.connection_for_read().transport  # noqa: B018 - this imports the driver
    except (ImportError, KeyError) as exc:
        return str(exc.args[0] if exc.args else exc)
    except AttributeError as exc:  # kombu puts None in place of the missing module
        return "No module named 'redis'" if "no attribute 'Redis'" in str(exc) else ""
    except Exception:  # noqa: BLE001 - a worker gets the URL in a form that Celery can read
        return ""
    return ""


def options_added(app: Any) -> list[str]:
    added = [each for kind in ("worker", "preload") for each in app.user_options.get(kind) or ()]
    spellings = [getattr(each, kind, ()) for each in added for kind in ("opts", "secondary_opts")]
    return sorted(name for names in spellings for name in names)


def in_force(loaded: Loaded, option: str) -> Any:
    """Return an option of the worker from its variable, else from the setting of that name."""
    if os.environ.get(OPTION_PREFIX + option.upper()):
        return loaded.options[option]
    return loaded.app.conf[f"worker_{option}"]


def concurrency_of(loaded: Loaded) -> Any:
    value = in_force(loaded, "concurrency")
    if str(value).strip().lower() != "auto":
        return number(value)
    from celery.worker import worker  # noqa: PLC0415 - Celery may be missing

    budget = getattr(worker, "cpu_budget", None)  # which knows the quota of a container
    return os.cpu_count() if budget is None else budget().count


def pool_of(app: Any) -> str | None:
    """Return the name of the pool. Celery treats ``prefork`` in the variable as unset."""
    chosen = os.environ.get(f"{OPTION_PREFIX}POOL", "")
    pool = app.conf.worker_pool if chosen in ("", "prefork") else chosen
    name = pool if isinstance(pool, str) else getattr(pool, "__name__", None)
    return "prefork" if name == "processes" else name


def variables_of(options: dict[str, Any]) -> dict[str, Any]:
    """Return which options of the worker the environment sets, and the values that Cyme needs."""
    names = sorted(name for name in options if os.environ.get(OPTION_PREFIX + name.upper()))
    included = os.environ.get(f"{OPTION_PREFIX}INCLUDE", "")
    autoscale = options.get("autoscale")
    return {
        "option_variables": names,
        "node": os.environ.get(f"{OPTION_PREFIX}HOSTNAME", ""),
        "included": [name for name in included.split(",") if name],
        "autoscale": list(autoscale) if autoscale else None,
    }


def task_arguments(app: Any) -> dict[str, dict[str, str]]:
    """Return the signature of each task, and the names of its arguments unless it takes any."""
    names = {}
    signatures = {}
    for name, task in app.tasks.items():
        try:
            signature = signature_of(task.run)
        except Exception:  # noqa: BLE001, S112 - it is not written in Python, or hides its signature
            continue
        parameters = signature.parameters
        if all(each.kind is not each.VAR_KEYWORD for each in parameters.values()):
            names[name] = " ".join(parameters)
        signatures[name] = signature_text(signature)
    return {"arguments": names, "signatures": signatures}


def has_children() -> bool:
    return linux.has_running_child() if linux.HAS_PROC else bool(system.descendants([os.getpid()]))


def check_result_backend(app: Any) -> None:
    """Raise an error if the parameter result_backend names none that the application has."""
    from celery.app.backends import by_url  # noqa: PLC0415 - Celery may be missing

    name = app.conf.result_backend
    if "CYME_SETS_RESULT_BACKEND" in os.environ and "://" not in name:
        try:
            by_url(name, app.loader)  # finds its class, and connects to nothing
        except ImportError as exc:
            raise LookupError(f"The result backend {name!r} is not installed: {exc}") from exc


def describe_application(loaded: Loaded) -> dict[str, Any]:
    app = loaded.app
    conf = loaded.app.conf
    options = loaded.options
    check_result_backend(app)
    transport, left_out = literal_entries(conf.broker_transport_options)
    try:
        tls = plain(conf.broker_use_ssl or False)
    except NoLiteral:
        tls = True
        left_out = [*left_out, "broker_use_ssl"]
    return {
        "lack_of_transport": lack_of_transport(app),  # first, as broker_url changes the variables
        "broker_url": broker_url(app),
        "has_credential_provider": "credential_provider" in (conf.broker_transport_options or ()),
        "is_broker_overridden": "CYME_SETS_BROKER" in os.environ,
        "transport": repr(transport),
        "ssl": repr(tls),
        "login_method": conf.broker_login_method,
        "left_out": left_out,
        "serializer": conf.task_serializer,
        "accepts": sorted(str(plain(each, str)) for each in conf.accept_content),
        "accepts_pickle": accepts_pickle(app),
        "control_exchange": conf.control_exchange,
        "event_exchange": conf.event_exchange,
        "pool": pool_of(app),
        "concurrency": concurrency_of(loaded),
        "prefetch_multiplier": number(in_force(loaded, "prefetch_multiplier")),
        "process_start_timeout_s": number(conf.worker_proc_alive_timeout, float),
        "soft_shutdown_s": number(conf.get("worker_soft_shutdown_timeout"), float),
        "result_backend": conf.result_backend if isinstance(conf.result_backend, str) else None,
        "timezone": detail(lambda each: name_of_zone(each.timezone), app, ""),
        "acks_late": bool(conf.task_acks_late),
        "is_direct": bool(conf.worker_direct),
        "said": [
            *(name for name in ASKED if is_set(conf, name)),
            *(["beat_schedule"] if conf.beat_schedule else []),  # add_periodic_task sets nothing
        ],
        "worker_options": options_added(app),
        "tasks": sorted(name for name in app.tasks if name not in CELERY_TASKS),
        "needs_cold_start": bool(loaded.ports) or has_children(),
        "beat_periods_s": detail(beat_periods_s, app, {}),
        "single_beat_tasks": detail(single_beat_tasks, app, []),
        "interval_tasks": detail(interval_tasks, app, []),
        "is_beat_schedule_whole": detail(is_beat_schedule_whole, app, False),
        "beat_entries": detail(beat_entries, app, None),
        "data_paths": detail(data_paths, django_settings(), None),
        "routes": detail(routes, app, {}),
        **task_arguments(app),
        "packages": detail(own_packages, {str(each.__module__) for each in app.tasks.values()}, []),
        "own_strategies": sorted(
            name for name, task in app.tasks.items() if has_own_strategy(task)
        ),
        **queues_of(app, options),
        **variables_of(options),
    }


def has_own_tasks() -> bool:
    try:
        import cyme.tasks  # noqa: F401, PLC0415 - this tests the import
    except Exception:  # noqa: BLE001 - its failure must not fail the application
        traceback.print_exc()
        return False
    return True


def missing_additions() -> dict[str, str]:
    """Return the additions that this Celery cannot have, each with the reason."""
    try:
        from cyme.inside.worker.additions import lacks  # noqa: PLC0415 - it needs Celery
    except Exception as exc:  # noqa: BLE001 - its failure must not fail the application
        return dict.fromkeys(ADDITIONS, f"importing it raises {type(exc).__name__}: {exc}")
    return lacks()


def failure(exc: BaseException) -> dict[str, Any]:
    """Return why the application cannot be loaded, and which line of it is at fault."""
    reason = traceback.format_exception_only(type(exc), exc)[-1].strip()
    if isinstance(exc, UnusableCommand):
        return {"error": str(exc)}
    if isinstance(exc, SyntaxError):  # the last frame belongs to the importer
        return {"error": reason, "where": f"{exc.filename}, line {exc.lineno}"}
    frames = traceback.extract_tb(exc.__traceback__)
    if isinstance(exc, KeyError) and frames[-1].filename in OS_FILES:
        frames.pop()
        reason += f", a missing environment variable; set env.{exc.args[0]} of the app"
    if frames[-1].filename.startswith("<frozen"):  # no module is there that could be at fault
        return {"error": reason}
    return {"error": reason, "where": f"{frames[-1].filename}, line {frames[-1].lineno}"}


def cause(exc: BaseException) -> BaseException:
    """Return the error in Django's settings that caused an exception, else the exception.

    Celery mistakes a KeyError in them for a missing setting, and reports one of its own.
    """
    django = sys.modules.get("django.conf")
    settings = os.environ.get("DJANGO_SETTINGS_MODULE")
    if django is not None and settings and not django.settings.configured:
        try:
            importlib.import_module(settings)
        except Exception as hidden:  # noqa: BLE001 - whatever it raises is the cause
            return hidden
    return exc


def answer(name: str, *arguments: str) -> dict[str, Any]:
    """Return the application's settings, or why it cannot be loaded."""
    files = LoadedFiles()
    files.watch()
    try:
        importlib.import_module("celery")
    except ImportError as exc:
        return {"lacks": exc.name or str(exc)}
    variables = dict(os.environ)
    try:
        loaded = load(name, arguments)
        settings = {**settings_of(loaded), **broker_of_senders(loaded.app, variables)}
    except (Exception, SystemExit) as exc:  # noqa: BLE001 - whatever it raises is the answer
        root = cause(exc)
        traceback.print_exception(type(root), root, root.__traceback__)
        return failure(root)
    return {**settings, "files": files.moments()}


def settings_of(loaded: Loaded) -> dict[str, Any]:
    import celery  # noqa: PLC0415 - Celery may be missing

    return {
        **describe_application(loaded),
        **lifecycle_hooks(loaded),
        "celery": celery.__version__,
        "has_own_tasks": has_own_tasks(),
        "missing_additions": missing_additions(),
    }


def main(timeout_s: str, *question: str) -> None:
    sys.dont_write_bytecode = True  # reading leaves no trace in the project
    # The traceback shows the user where a load hangs.
    faulthandler.dump_traceback_later(float(timeout_s), exit=True)
    with os.fdopen(os.dup(1), "w", encoding="utf-8") as output:
        os.dup2(2, 1)
        output.write(repr(plain(answer(*question), str)))
    sys.stdout.flush()
    sys.stderr.flush()
    # Do not wait for threads that the application started.
    os._exit(0)
