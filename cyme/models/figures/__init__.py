"""The figures of branches, instances, queues and tasks."""
