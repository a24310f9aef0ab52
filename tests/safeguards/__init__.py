"""The promises about access, secrets and lost work. Each test fails without its check."""
