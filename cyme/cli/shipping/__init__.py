"""``cyme deploy --from``: ships a project, and gives a new app its workers and its schedules.

``steps`` has the order. ``draft`` reads the project, and ``plan`` shows that together with what a
branch has found. ``separation`` keeps two apps apart. ``workers``, ``drift`` and ``periodic`` act
after the release.
"""
