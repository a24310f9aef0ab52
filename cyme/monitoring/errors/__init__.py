"""The error record: how the runs of each task have ended, by kind of error, release and time.

``kinds`` groups errors, and ``record`` counts them. ``evidence`` is the one test for "fails more",
which deploys, the diagnosis and the scaler share. ``comparison`` applies it to a release.
"""
