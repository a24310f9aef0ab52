"""The errors of queued URLs. Their arguments are strings, so JSON and pickle can carry them."""

from __future__ import annotations


class WebhookError(Exception):
    """A URL could not be requested."""


class WebhookFailed(WebhookError):
    """The target cannot be reached, or gives no complete HTTP answer in time."""


class WebhookForbidden(WebhookError):
    """This worker is not allowed to reach the URL's target."""


class WebhookInvalid(WebhookError):
    """The request cannot be made as it is given."""
