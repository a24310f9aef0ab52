"""The events of the whole cluster, as one stream for the clients of this branch."""
