"""Use cases that gather what branches, brokers and workers observe."""
