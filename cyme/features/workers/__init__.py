"""Lists the workers that run, whoever has started them."""
