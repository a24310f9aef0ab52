"""Tokens of the cluster: every branch accepts them, and a revocation reaches every branch."""
