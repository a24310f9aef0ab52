"""Tokens of the cluster: every branch accepts them, and a revocation reaches every branch.

The model
---------

Each branch has the whole *list* of tokens and revocations, so it authenticates a request without
asking another. Any branch may change its list. The branches exchange their lists and merge them, in
any order (``rules``). A revocation names no single token: it ends all tokens of a name whose issuer
had not seen it.

A branch that was away may have missed a revocation. So it refuses the tokens of the cluster until
it has merged enough lists of others (``catch_up``). Its own tokens still work then.

``shared`` keeps and exchanges the list. ``use_cases`` creates and revokes tokens of the cluster,
and ``of_branches`` serves the routes for the tokens of one branch.

Terms
-----

digest
    The hash of a token's secret, followed by its app if it is good for only one.
issuer, maker
    The branch that created a token, and the name of the token that asked for it.
invitation
    A token that ``cyme login`` *redeems*: it exchanges it, once, for an access token.
own token
    A token that is not in the list and works on one branch, such as the one in ``admin.token``.
copy
    A token of the list that a branch also has as an own token, from before its upgrade.
change
    A ``TokenName`` with what is new. A branch applies it by merging it into the list.
behind, caught up
    A branch is behind while it may lack a revocation. Afterwards it has caught up.
whole
    A list is whole if the branch could read its file.
standing
    What a branch says about its list when it answers an exchange: whether the list is whole,
    whether the branch has caught up, and whose lists it needs otherwise.
life
    The time from one start of a branch to its end. Its *boot* is the number of that start.
outlived
    A branch has outlived those that were absent when it last accepted tokens.
"""
