"""Reports which tasks are slow or large, and since when."""
