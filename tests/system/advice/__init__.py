"""The lines that the review and the diagnosis print, run as they are printed."""
