"""What differs from one run of Cyme to another: the build, the system and the speed of timers."""
