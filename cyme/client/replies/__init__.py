"""The fields of the API's replies, for type checkers.

``bin/client_replies.py`` generates ``InstanceInfo`` from the API's ``InstanceReply``, and so on.
A time is a text in ISO 8601. A default is the value for an older branch that lacks the field.

The annotations of these modules are not postponed, because each command would have to compile them.
"""
