"""What differs from one run of Cyme to another: the build, the system, SQLite and the timers."""
