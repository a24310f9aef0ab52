"""How often Cyme's verdicts on releases and tasks are wrong, on generated days."""
