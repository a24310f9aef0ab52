"""Builds all use cases of a branch from its parts. The API calls them.

An *area* is a set of related use cases, which one module builds. Its constructor receives the
``parts`` and the areas that it uses, and ``areas`` has their order. ``service`` offers the use
cases under one name each, so a caller need not know the areas. ``hosting`` has the same for the
hosting half, and callers reach its use cases through ``Service.hosting``.

To add use cases, build them in their area and name them in ``Service``. If other branches call
them, also add them to the area's ``remote_targets``.
"""
