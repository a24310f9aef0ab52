"""The lasting address and the secret of the cluster."""
