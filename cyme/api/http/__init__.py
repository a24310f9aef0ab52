"""The HTTP server below the API. It is independent of the application that it serves."""
