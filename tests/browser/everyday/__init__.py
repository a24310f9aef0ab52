"""Everyday jobs, done by clicking from the Overview, for each kind of worker on each broker."""
