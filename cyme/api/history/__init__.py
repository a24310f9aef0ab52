"""What the cluster keeps of its past: the audit record, backups, and the missing periods."""
