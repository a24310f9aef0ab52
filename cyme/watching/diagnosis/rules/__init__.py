"""The diagnosis: rules that map facts to causes, their evidence and their remedies.

``diagnose.RULES`` is the table of contents: it lists each rule with its module, by subject. The
rules in ``work`` find work that is lost or never done.
"""
