"""Reads the programs of a supervisord.conf and of the files that it includes."""

from __future__ import annotations

import configparser
import glob
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from cyme.cli.importing.services import (
    REPLICAS_MAX,
    Service,
    Sources,
    Unreadable,
    absolute,
    substituted,
    unknown,
)

_INCLUDES_MAX: Final = 1_000
_EXPANSION: Final = re.compile(r"%%|%\((\w+)\)([-0 ]?\d{0,2}[sd])")
_VARIABLE: Final = re.compile(r"""\s*(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^,\n]*))\s*,?\s*""")
#: Settings of a program or of supervisord that change a worker's process.
_IGNORED: Final = frozenset({"umask", "minfds", "minprocs"})

Section = Mapping[str, str]


def services(path: Path, sources: Sources, *more: Path) -> Iterator[Service]:
    """Yield a service for each process of each program. ``path`` counts as including ``more``."""
    environ = {f"ENV_{name}": value for name, value in sources.environ.items()}
    sections = _sections(path, more, environ, sources)
    groups = {
        program.strip(): title.removeprefix("group:")
        for title, section in sections.items()
        if title.startswith("group:")
        for program in section.get("programs", "").split(",")
    }
    daemon = sections.get("supervisord", {})
    shared = _environment(daemon, environ)
    environ |= {f"ENV_{name}": value for name, value in shared.items()}
    for title, section in sections.items():
        kind, _, name = (part.strip() for part in title.partition(":"))
        if kind in {"eventlistener", "fcgi-program"}:
            note = f"It is left out: Cyme has no counterpart of [{kind}]."
            sources.notes.append((f"{section['file']}: {name}", note))
        if kind != "program":
            continue
        try:
            for service in _processes(name, groups.get(name), section, environ):
                service.env = {**shared, **service.env}
                service.variables = sources.environ
                service.user = service.user or daemon.get("user", "")
                service.note_ignored(_IGNORED.intersection([*daemon, *section]))
                yield service
        except Unreadable as exc:
            sources.notes.append((f"{section['file']}: {name}", f"It is left out: {exc.detail}."))


def _sections(
    path: Path, more: Sequence[Path], environ: Mapping[str, str], sources: Sources
) -> Mapping[str, Section]:
    sections: dict[str, dict[str, str]] = {}
    _read(path, sections, sources)
    for pattern in sections.get("include", {}).get("files", "").split():
        files = sorted(glob.glob(absolute(_expanded(pattern, environ), path.parent)))  # noqa: PTH207 - it is absolute
        if not files:
            sources.notes.append((str(path), f"No file matches the include {pattern}."))
        if len(files) > _INCLUDES_MAX:
            raise Unreadable(f"{path} includes more than {_INCLUDES_MAX} files")
        for file in files:
            _read(Path(file), sections, sources)
    for each in more:
        _read(each, sections, sources)
    return sections


def _read(path: Path, sections: dict[str, dict[str, str]], sources: Sources) -> None:
    """Add the sections of a file. As in supervisord, a later file replaces single settings."""
    parser = configparser.RawConfigParser(inline_comment_prefixes=(";", "#"), strict=False)
    try:
        parser.read_string(sources.text(path))
    except configparser.Error as exc:  # its message has the line, which may contain a secret
        line = getattr(exc, "lineno", None) or getattr(exc, "errors", [("?",)])[0][0]
        raise Unreadable(f"{path}, line {line}: supervisord cannot read this line") from None
    here = absolute(path.parent).replace("%", "%%")
    for title in parser.sections():
        section = sections.setdefault(title, {"file": str(path)})
        if title.startswith("program:") and absolute(section["file"]) != absolute(path):
            origin = f"{section['file']}: {title.removeprefix('program:').strip()}"
            sources.notes.append((origin, f"{path} has this program too, and its settings win."))
        section |= {key: value.replace("%(here)s", here) for key, value in parser[title].items()}


def _processes(
    name: str, group: str | None, section: Section, environ: Mapping[str, str]
) -> Iterator[Service]:
    here = absolute(Path(section["file"]).parent)
    names: dict[str, str | int] = {
        **environ, "program_name": name, "group_name": group or name,
        "host_node_name": unknown("HOSTNAME"),
    }  # fmt: skip
    count = _number(section, "numprocs", 1, names)
    first = _number(section, "numprocs_start", 0, names)
    if count > REPLICAS_MAX:
        raise Unreadable(f"numprocs is over {REPLICAS_MAX}")
    for number in range(first, first + count):
        names |= {"process_num": number, "numprocs": count}
        env = _environment(section, names)
        own = {**names, **{f"ENV_{variable}": value for variable, value in env.items()}}
        try:
            words = shlex.split(_expanded(section.get("command", ""), own))
        except ValueError:
            raise Unreadable("a quote in its command has no end") from None
        directory = _expanded(section.get("directory", ""), own).strip("\"'")
        service = Service(
            origin=f"{section['file']}: {name}",
            name=name if count == 1 else f"{name}-{number}",
            commands=[words],
            env=env,
            workdir=(directory if directory[:1] in "/\ue000" else absolute(directory, here))
            or None,
            user=_expanded(section.get("user", ""), own),
            stop=f"supervisorctl stop {shlex.quote(f'{group}:{name}' if group else f'{name}:*')}",
        )
        if group and count > 1:
            process = _expanded(section.get("process_name", name), own)
            service.stop = f"supervisorctl stop {shlex.quote(f'{group}:{process}')}"
        if seconds := _number(section, "stopwaitsecs", 0, own):
            service.parameters["stop_timeout"] = float(seconds)
        if _expanded(section.get("autostart", ""), own).lower() in {"false", "no", "off", "0"}:
            service.parameters["is_enabled"] = False
            service.notes.append("It has autostart=false, so its instance is not enabled.")
        service.note_ignored({"umask"}.intersection(section))
        yield service


def _number(section: Section, key: str, default: int, names: Mapping[str, str | int]) -> int:
    text = _expanded(section.get(key, str(default)), names)
    if not re.fullmatch("[0-9]{1,9}", text):
        raise Unreadable(f"{key} is not a number, or needs a variable that is not set")
    return int(text)


def _environment(section: Section, names: Mapping[str, str | int]) -> dict[str, str]:
    text = _expanded(section.get("environment", ""), names)
    return {name: "".join(value).strip() for name, *value in _VARIABLE.findall(text)}


def _expanded(text: str, names: Mapping[str, str | int]) -> str:
    def value(match: re.Match[str]) -> str:
        if match[0] == "%%":
            return "%"
        given = names.get(match[1], unknown(match[1].removeprefix("ENV_")))
        return f"%{match[2]}" % given if isinstance(given, int) else given

    return substituted(_EXPANSION, value, text)
