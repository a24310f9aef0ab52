"""The users of a machine, so that a test needs no root and changes no real owner."""

import grp
import os
import pwd
import stat
from functools import partial
from pathlib import Path

SHOP = 1001
BLOG = 1002
IDS = {"root": 0, "shop": SHOP, "blog": BLOG}


class Accounts:
    """The process is root, and owns all files, until somebody changes that."""

    def __init__(self, monkeypatch):
        self.uid = 0
        self.gid = 0
        self.groups = [0]
        self._owners = {}  # by inode
        self._lstat = os.lstat
        self._fstat = os.fstat
        for name in ("stat", "lstat", "fstat"):
            monkeypatch.setattr(os, name, partial(self._status, getattr(os, name)))
        for name in ("setuid", "setgid", "initgroups", "chown", "fchown"):
            monkeypatch.setattr(os, name, getattr(self, name))
        monkeypatch.setattr(os, "geteuid", lambda: self.uid)
        monkeypatch.setattr(os, "getegid", lambda: self.gid)
        names = {number: name for name, number in IDS.items()}
        monkeypatch.setattr(pwd, "getpwnam", account_of)
        monkeypatch.setattr(pwd, "getpwuid", lambda uid: account_of(names[uid]))
        monkeypatch.setattr(grp, "getgrnam", lambda it: grp.struct_group((it, "", IDS[it], [])))

    def setuid(self, uid):
        self._require_root()
        self.uid = uid

    def setgid(self, gid):
        self._require_root()
        self.gid = gid

    def initgroups(self, _name, gid):
        self._require_root()
        self.groups = [gid]

    def chown(self, path, uid, _gid=-1, **_):
        self._owners[self._lstat(path).st_ino] = uid

    def fchown(self, descriptor, uid, _gid):
        self._owners[self._fstat(descriptor).st_ino] = uid

    def _require_root(self):
        if self.uid != 0:
            raise PermissionError

    def _status(self, read, *arguments, **named):
        status = read(*arguments, **named)
        _, (fields, more) = status.__reduce__()
        fields = list(fields)
        fields[stat.ST_UID] = self._owners.get(status.st_ino, 0)
        return os.stat_result(fields, more)


def account_of(name):
    return pwd.struct_passwd((name, "", IDS[name], IDS[name], "", "/nonexistent", ""))


def mode_of(path: Path):
    return stat.S_IMODE(path.stat().st_mode)
