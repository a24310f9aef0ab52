"""Alerts: detects problems, and reports them to the targets that the operator configured."""
