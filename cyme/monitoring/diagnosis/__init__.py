"""The diagnosis: rules that turn what is known into causes, their evidence and their remedies."""
