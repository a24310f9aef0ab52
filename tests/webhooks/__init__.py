"""The task for queued URLs, tested without a server."""
