"""Receives Celery's task and worker events through kombu and Redis."""
