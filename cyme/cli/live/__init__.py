"""The live screen of ``cyme top``."""
