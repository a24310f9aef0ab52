"""Good and broken deploys to real workers during a generated day, and their recording."""
