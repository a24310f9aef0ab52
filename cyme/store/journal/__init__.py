"""The events of the whole cluster, as one stream for the clients of this branch.

While a client listens, a branch merges its journal with those of the others, which it long-polls
(``remote``). A stream needs no greenlet: the responder returns a ``SocketHandoff``, and the server
hands the socket to ``api.streaming``.
"""
