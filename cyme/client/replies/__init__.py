"""The fields of the API's replies, for type checkers. The OpenAPI document explains them.

``InstanceInfo`` has the fields of the API's ``InstanceReply``, and so on; a test compares the two.
A time is a text in ISO 8601. A default is the value for an older branch that lacks the field.

The annotations of these modules are not postponed, because each command would have to compile them.
"""
