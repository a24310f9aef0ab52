"""Output formatting: tables, JSON, YAML, single fields, ages and sizes."""
