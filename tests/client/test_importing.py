import subprocess
import sys

HEAVY = (
    "asyncio", "celery", "click", "falcon", "gevent", "http.client", "kombu", "msgpack", "msgspec",
    "multiprocessing", "peewee", "psutil", "ssl", "tomllib", "zmq",
)  # fmt: skip


def loaded_by(statement):
    program = (
        f"import sys; before = set(sys.modules); {statement}; print(*set(sys.modules) - before)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=30
    )
    return set(done.stdout.split())


def test_importing_cyme_loads_nothing():
    assert loaded_by("import cyme") <= {"cyme", "cyme.version"}


def test_the_client_loads_the_standard_library_alone_and_little_of_it():
    loaded = loaded_by("from cyme import Client")
    assert "cyme.client.client" in loaded
    assert not loaded & set(HEAVY)
    known = set(sys.stdlib_module_names) | {"cyme"}
    assert {name for name in loaded if name.split(".")[0] not in known} == set()
    shared = {
        "cyme.client",
        "cyme.errors",
        "cyme.version",
        "cyme.base.runtime",
        "cyme.base.runtime.windows",
    }
    shared |= {"cyme.base", "cyme.base.text", "cyme.base.text.decoding", "cyme.base.text.words"}
    ours = {name for name in loaded if name.startswith("cyme.")} - shared
    assert all(name.startswith("cyme.client.") for name in ours)
