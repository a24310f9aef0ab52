"""What a worker on Amazon SQS gets: a sturdier channel, and messages that stay invisible."""
