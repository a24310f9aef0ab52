"""The HTTP API. It parses, authorises and answers requests; the controller makes the decisions."""
