"""What the cluster keeps of its past: the audit record, backups, missing periods and results."""
