"""Exports tasks as OpenTelemetry spans, without instrumenting the application."""
