"""Lists and follows the events of the whole cluster."""
