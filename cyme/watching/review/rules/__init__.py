"""The checks of the review, their inputs and their result."""
