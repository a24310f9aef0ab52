"""Reads a service unit with its drop-ins: systemd.syntax(7), systemd.unit(5), systemd.exec(5).

``configparser`` cannot read a unit, in which a key may be repeated and an empty value resets it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from cyme.base.text.durations import seconds_in
from cyme.base.text.sizes import bytes_in
from cyme.cli.importing.services import (
    VARIABLE,
    Service,
    Sources,
    Unreadable,
    absolute,
    substituted,
    unknown,
)

#: The directories of system units, from the lowest precedence to the highest.
_SYSTEM: Final = tuple(
    Path(each, "systemd/system") for each in ("/lib", "/usr/lib", "/run", "/etc")
)

_WORD: Final = re.compile(r"""(?:\\.|"(?:\\.|[^"\\])*+"|'(?:\\.|[^'\\])*+'|[^\s"'\\])++|(\S)""")
_PART: Final = re.compile(r""""((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|((?:\\.|[^"'\\])+)""")
_ESCAPES: Final = {"n": "\n", "t": "\t", "s": " ", "\\": "\\", '"': '"', "'": "'"}
_ASSIGNMENT: Final = re.compile(
    rf"""^[ \t]*(?:export[ ]+)?({VARIABLE})[ \t]*=[ \t]*
    (?:"((?:\\.|[^"\\])*+)"|'([^']*)'|((?:\\.|[^\\\n])*+))""",
    re.VERBOSE | re.MULTILINE | re.DOTALL,
)
_REFERENCE: Final = re.compile(rf"\$\$|\$\{{({VARIABLE})\}}|\$({VARIABLE})")
#: Settings that are read, or whose job Cyme does itself.
_COVERED: Final = re.compile(
    r"Type|User|Group|Environment(File)?|WorkingDirectory|Exec(Start|Stop|Reload)|Restart\w*|PIDFile"
    r"|Kill\w+|Standard\w+|Syslog\w+|Timeout\w+|StartLimit\w+|MemoryMax|MemoryLimit|RemainAfterExit"
    r"|(Runtime|Logs|State|Cache)Directory\w*|PermissionsStartOnly|SuccessExitStatus|NotifyAccess"
    r"|SendSIG\w+"
)

#: systemd creates these directories for a service, and names them in variables.
_DIRECTORIES: Final = ("RuntimeDirectory", "LogsDirectory", "StateDirectory", "CacheDirectory")

Settings = dict[str, list[str]]


def services(path: Path, sources: Sources) -> Iterator[Service]:
    """Yield the service of a unit, or the enabled instances of a template."""
    prefix, at, instance = path.name.partition(".service")[0].partition("@")
    file = path if not at or path.exists() else path.with_name(f"{prefix}@.service")
    is_system = path.absolute().parent in _SYSTEM
    directories = _SYSTEM if is_system else (path.parent,)
    instances = [instance]
    if at and not instance:
        links = (
            each
            for directory in directories
            for each in directory.glob(f"*.wants/{prefix}@?*.service")
        )
        instances = sorted({link.stem.partition("@")[2] for link in links})
    if not instances:
        raise Unreadable(
            f"{path} is a template without enabled instances; name each instance, as in "
            f"{path.with_name(f'{prefix}@NAME.service')}"
        )
    for each in instances:
        name = f"{prefix}{at}{each}"
        texts = [sources.text(part) for part in (file, *_drop_ins(name, directories))]
        yield _service(path, name, _settings(texts), sources)


def _drop_ins(name: str, directories: Sequence[Path]) -> list[Path]:
    """Return the drop-ins in their order; of two with one file name, the more specific counts."""
    prefix, at, _ = name.partition("@")
    names = [prefix[: dash.end()] for dash in re.finditer("-", prefix)] + [prefix + at, name]
    files_by_name = {
        file.name: file
        for directory in directories
        for each in names
        for file in (directory / f"{each}.service.d").glob("*.conf")
    }
    return [files_by_name[each] for each in sorted(files_by_name) if files_by_name[each].is_file()]


def _settings(texts: Sequence[str]) -> Settings:
    settings: Settings = {}
    for text in texts:
        lines = (line.strip() for line in text.split("\n"))
        joined = "\n".join(line for line in lines if not line.startswith(("#", ";")))
        section = ""
        for line in joined.replace("\\\n", " ").split("\n"):
            key, equals, value = (part.strip() for part in line.partition("="))
            if line.startswith("["):
                section = line
            elif section == "[Service]" and equals and key.isalnum():
                settings[key] = [*settings.get(key, ()), value] if value else []
    return settings


def _service(path: Path, name: str, settings: Settings, sources: Sources) -> Service:
    is_of_user = path.absolute().parent.name == "user"
    service = Service(
        origin=str(path.with_name(f"{name}.service")),
        name=name.replace("@", "-"),
        stop=f"systemctl {'--user ' * is_of_user}disable --now {shlex.quote(name)}.service",
    )
    specifiers = _specifiers(name, sources.environ if is_of_user else {})
    settings = {
        key: [re.sub("%(.)", lambda it: specifiers.get(it[1], it[0]), each) for each in values]
        for key, values in settings.items()
        if values
    }
    last = {key: values[-1] for key, values in settings.items()}
    service.user = last.get("User", "")
    if last.get("Group", service.user) != service.user:
        service.notes.append("Group is left out: workers have the groups of their branch.")
    home = _home(service.user) if service.user else specifiers["h"]
    directory = last.get("WorkingDirectory", "~" if is_of_user else "/").lstrip("-").strip("\"'")
    service.workdir = absolute(re.sub("^~", lambda _: home, directory), "/")
    for word in (word for line in settings.get("Environment", ()) for word in _words(line)):
        variable, equals, value = word.partition("=")
        if equals:
            service.env[variable] = value
    files = [_read(each, path, service, sources) for each in settings.get("EnvironmentFile", ())]
    service.variables = {"HOME": home, "USER": service.user or specifiers["u"]}
    variables = {**service.variables, **service.env}
    service.commands = [
        _command(line, variables, is_complete=all(files)) for line in settings.get("ExecStart", ())
    ]
    _limits(last, service)
    service.notes += [
        f"{key} is left out. If the application uses that directory, create it (tmpfiles.d), and "
        f"set {key.upper().replace('DIRECTORY', '_DIRECTORY')} in env."
        for key in _DIRECTORIES
        if key in settings
    ]
    service.note_ignored(key for key in settings if not _COVERED.fullmatch(key))
    return service


def _specifiers(name: str, owner: Mapping[str, str]) -> Mapping[str, str]:
    prefix, _, instance = name.partition("@")
    unescaped = re.sub(r"\\x(\w\w)", _character, instance.replace("-", "/"))
    return {
        "%": "%", "n": f"{name}.service", "N": name, "p": prefix, "P": prefix.replace("-", "/"),
        "i": instance, "I": unescaped, "f": f"/{unescaped or prefix}",
        "j": prefix.rpartition("-")[2], "h": owner.get("HOME", "/root"),
        "u": owner.get("USER", "root"), "H": unknown("HOSTNAME"), "l": unknown("HOSTNAME"),
        "t": owner.get("XDG_RUNTIME_DIR", "/run"), "S": "/var/lib", "C": "/var/cache",
        "L": "/var/log", "E": "/etc", "T": "/tmp",  # noqa: S108 - as systemd has it
    }  # fmt: skip


def _character(escape: re.Match[str]) -> str:
    try:
        return chr(int(escape[1], 16))
    except ValueError:
        return escape[0]


def _home(user: str) -> str:
    try:
        return str(Path(f"~{user}").expanduser())
    except RuntimeError:  # the user is one of another machine
        return f"/home/{user}"


def _read(setting: str, unit: Path, service: Service, sources: Sources) -> bool:
    """Add the variables of an ``EnvironmentFile``; return whether there is such a file."""
    named = Path(setting.removeprefix("-"))
    # In a repository, the file lies beside the unit and not in /etc.
    for file in (named, unit.with_name(named.name or "none")):
        try:
            text = sources.text(file)
        except Unreadable as exc:
            if file == named:
                why = exc.detail
            continue
        for name, double, single, bare in _ASSIGNMENT.findall(text):
            quoted = re.sub(r'\\\n|\\(["\\`$])', r"\1", double)
            service.env[name] = single + quoted + re.sub(r"\\\n|\\(.)", r"\1", bare.rstrip())
            sources.private.add((name, service.env[name]))
        if file != named:
            service.notes.append(f"{file} is read in place of {named}.")
        return True
    service.notes.append(f"The variables of an EnvironmentFile are missing: {why}.")
    return False


def _words(line: str) -> list[str]:
    words = []
    for word in _WORD.finditer(line):
        if word[1]:
            raise Unreadable("a quote in the unit has no end")
        text = "".join("".join(parts) for parts in _PART.findall(word[0]))
        words.append(re.sub(r"\\(.)", lambda it: _ESCAPES.get(it[1], it[0]), text))
    return words


def _command(line: str, variables: Mapping[str, str], *, is_complete: bool) -> list[str]:
    """Return the words of a command: ``$NAME`` is split at blanks, and ``${NAME}`` is not."""

    def value(match: re.Match[str]) -> str:
        if match[0] == "$$":
            return "$"
        name = match[1] or match[2]
        return variables.get(name, "" if is_complete else unknown(name))

    command = line.lstrip("-@:+!")
    prefixes = line.removesuffix(command)
    words = _words(command)
    if "@" in prefixes:
        del words[1:2]  # the name that the program sees
    if ":" in prefixes:
        return words
    substituted(_REFERENCE, value, command)  # it refuses values that are too long together
    expanded_words: list[str] = []
    for word in words:
        if whole := re.fullmatch(rf"\$({VARIABLE})", word):
            expanded_words += _words(value(whole))
        else:
            expanded_words.append(re.sub(rf"\$\$|\$\{{({VARIABLE})\}}", value, word))
    return expanded_words


def _limits(settings: Mapping[str, str], service: Service) -> None:
    span = settings.get("TimeoutStopSec") or settings.get("TimeoutSec") or ""
    span = re.sub(r"(?<=[smh])(ec(ond)?|in(ute)?|our|r)s?|\s", "", span)
    if seconds := seconds_in(span):
        service.parameters["stop_timeout"] = seconds
    if memory := settings.get("MemoryMax") or settings.get("MemoryLimit"):
        if size := bytes_in(memory):
            service.parameters["max_memory"] = size
        elif memory != "infinity":
            service.notes.append("MemoryMax is left out: max_memory takes a size such as 1.5G.")
