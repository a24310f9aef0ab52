"""Shows chains, groups and chords as one thing, and continues those that have failed."""
