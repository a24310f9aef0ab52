"""Polls the depths of queues, and estimates their rates and waiting times."""
