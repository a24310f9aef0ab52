"""Makes this Python lack what macOS lacks, and spawn the processes of a pool as it does there."""

import _socket
import errno
import fcntl
import os
import select
import signal
import socket
import sys
import time

for module, names in {
    os: "O_PATH fdatasync memfd_create pidfd_open pipe2 sched_getaffinity setresuid waitid",
    fcntl: "F_SETPIPE_SZ F_SETSIG",
    signal: "pidfd_send_signal",
    select: "POLLRDHUP epoll",
    socket: "AF_NETLINK MSG_CMSG_CLOEXEC SO_PEERCRED TCP_KEEPIDLE",
    _socket: "AF_NETLINK MSG_CMSG_CLOEXEC SO_PEERCRED TCP_KEEPIDLE",
    time: "CLOCK_BOOTTIME",
}.items():
    for name in names.split():
        vars(module).pop(name, None)
        if name in getattr(module, "__all__", ()):
            module.__all__.remove(name)
vars(sys.modules["selectors"]).update(DefaultSelector=sys.modules["selectors"].PollSelector)


def refuse(event, arguments):
    if event == "ctypes.dlsym" and arguments[1] in {"prctl", "mallopt", "malloc_trim"}:
        raise AttributeError(arguments[1])
    if event in {"open", "os.listdir", "os.scandir", "socket.bind", "socket.connect"}:
        path = str(arguments[event.startswith("socket")])
        # psutil has other sources on macOS.
        if path.startswith("/proc") and "psutil" not in sys._getframe(1).f_code.co_filename:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


sys.addaudithook(refuse)

if "worker" in sys.orig_argv:
    import billiard

    billiard.set_start_method("spawn")
