"""The diagnosis: rules that map facts to causes, their evidence and their remedies."""
