"""Which brokers and queues are in use, and which branch is the event leader of each broker."""
