"""The rules about work that is lost without an error. ``lost_work`` has their common laws."""
