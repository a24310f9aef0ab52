"""Makes this Python lack the modules and names that Windows lacks."""

import os
import signal
import socket
import sys

sys.modules.update(dict.fromkeys(["fcntl", "grp", "pwd", "resource", "termios", "tty"]))
for module, names in {
    os: "O_CLOEXEC O_DIRECTORY O_NOFOLLOW fchmod fchown getegid geteuid getuid killpg sysconf",
    signal: "SIGHUP SIGPIPE SIGQUIT SIGTSTP SIGWINCH",
}.items():
    for name in names.split():
        delattr(module, name)
socket.TCP_KEEPIDLE = 9999  # Wine has the name, and refuses the option
