"""The diagnosis: rules that turn facts into causes, their evidence and their remedies."""
