"""The audit record: who changed what, who was refused, and who read a secret."""
