"""What the additions do for each kind of broker."""
