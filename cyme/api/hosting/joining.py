"""Invitations, and the requests of the machines and people that have one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated, Literal

import msgspec

from cyme.api.inputs import Name, Text
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.tokens import app_of_token
from cyme.base.text.durations import duration_text, seconds_in
from cyme.errors import InvalidRequest
from cyme.models.access import Caller, Role
from cyme.models.requests.joining import LIFE_S, Applicant, lack_of_tls

if TYPE_CHECKING:
    from cyme.hosting.joining.use_cases import Joining

LIFE_S_MAX = 366 * 86_400.0

_Port = Annotated[int, msgspec.Meta(ge=1, le=65_535)]


class InvitationParameters(msgspec.Struct, kw_only=True):
    """Whom to invite. A person needs a name, and gets the role. ``expires`` is a duration."""

    guest: Literal["person", "machine"] = "person"
    name: Text | None = None
    role: Literal["viewer", "support", "operator", "admin"] = "operator"
    expires: Text = duration_text(LIFE_S)
    app: Name | None = None


class LoginParameters(msgspec.Struct, kw_only=True):
    """The secret in a person's invitation."""

    secret: Text


class JoinParameters(msgspec.Struct, kw_only=True):
    """The secret in a join token, and the machine that wants to join.

    Each of its ``ports`` must answer a connection with the ``nonce``. ``clock`` is its Unix time.
    """

    secret: Text
    host: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9_.:-]{1,253}$")]
    ports: Annotated[list[_Port], msgspec.Meta(min_length=1, max_length=3)]
    nonce: Annotated[str, msgspec.Meta(min_length=16, max_length=64)]
    clock: Annotated[float, msgspec.Meta(ge=0, le=1e11)]


class AuthorityReply(msgspec.Struct, frozen=True):
    """The certificate of the cluster's authority as PEM, and the SHA-256 of its DER.

    ``earlier`` has the certificates from before changes of the secret. Other branches reach this
    one at ``endpoint``.
    """

    certificate: str
    fingerprint: str
    earlier: Sequence[str] = ()
    endpoint: str | None = None


class UrlsReply(msgspec.Struct, frozen=True):
    """The URLs of the branches that serve TLS, for other machines. This branch's is the first.

    The cluster's lasting address is the second. ``authority`` is the certificate to trust, as PEM.
    """

    urls: Sequence[str]
    authority: str | None = None


class InvitationReply(msgspec.Struct, frozen=True, kw_only=True):
    """An invitation; this is the only time that it is shown. Revoke it by its ``name``."""

    name: str
    token: str
    command: str
    expires_at: datetime
    warning: str


class LoginReply(msgspec.Struct, frozen=True, kw_only=True):
    """A token of the cluster; this is the only time that it is shown."""

    name: str
    role: str
    token: str
    urls: Sequence[str]


class ExaminationReply(msgspec.Struct, frozen=True):
    """The endpoints of each branch that reached the machine. The machine must reach them too."""

    endpoints: Mapping[str, Sequence[str]]


class AdmissionReply(msgspec.Struct, frozen=True):
    """The cluster's secret in base64, and the settings that a new branch takes over."""

    secret: bytes
    settings: Mapping[str, str]


class JoiningResource(Resource):
    @operation("Show the cluster's authority", "GET /cluster/authority", is_public=True, takes=None)
    def show_authority(self, req: ApiRequest) -> AuthorityReply:
        """Show the certificate that signs those of the branches."""
        credentials = self._joining().credentials()
        return AuthorityReply(
            credentials.certificate,
            credentials.fingerprint,
            credentials.earlier,
            self._joining().endpoint(),
        )

    @operation("List the URLs of the branches", "GET /cluster/urls")
    def list_urls(self, req: ApiRequest) -> UrlsReply:
        if not self._service.has_hosting:
            return UrlsReply(())
        return UrlsReply(self._urls(), self._joining().authority())

    @operation(
        "Invite a person or a machine",
        "POST /cluster/invitations",
        role=Role.ADMIN,
        takes=InvitationParameters,
        statuses=(201,),
    )
    def invite(self, req: ApiRequest) -> InvitationReply:
        """Create the token for ``cyme login``, which works once, or for ``cyme-branch join``."""
        joining = self._service.hosting.joining
        name = req.given.get("name")
        life_s = seconds_in(req.given["expires"])
        if life_s is None or not 1 <= life_s <= LIFE_S_MAX:
            raise InvalidRequest.of("expires", "must be a time from 1s to 366d, such as 30m or 2d")
        app = app_of_token(req)
        if req.given["guest"] == "machine":
            if app is not None:
                raise InvalidRequest.of("app", "is for people; a machine gets the cluster's secret")
            name, invitation = joining.invite_machine(name, life_s=life_s, caller=req.caller)
        elif name is None:
            raise InvalidRequest.of("name", "is needed to invite a person")
        else:
            role = Role[req.given["role"].upper()]
            invitation = joining.invite_person(
                name, role, life_s=life_s, app=app, caller=req.caller
            )
        return InvitationReply(
            name=name,
            token=invitation.token,
            command=f"{invitation.guest.command} {invitation.token}",
            expires_at=datetime.fromtimestamp(self._service.events.now() + life_s, UTC),
            warning=self._service.cluster_tokens.warning_about(app),
        )

    @operation(
        "Exchange an invitation for a token",
        "POST /cluster/login",
        is_public=True,
        takes=LoginParameters,
    )
    def log_in(self, req: ApiRequest) -> LoginReply:
        made = self._joining().log_in(_secret_of(req))
        req.caller = Caller(made.role, made.name)  # for the audit record
        return LoginReply(name=made.name, role=made.role.label, token=made.token, urls=self._urls())

    @operation(
        "Check whether a machine can join",
        "POST /cluster/join/check",
        is_public=True,
        takes=JoinParameters,
    )
    def examine(self, req: ApiRequest) -> ExaminationReply:
        """Compare the clocks, and have up to eight branches connect to the machine's ports."""
        endpoints = self._joining().examine(_secret_of(req), _applicant_of(req))
        return ExaminationReply({str(branch): each for branch, each in endpoints.items()})

    @operation(
        "Admit a machine to the cluster", "POST /cluster/join", is_public=True, takes=JoinParameters
    )
    def admit(self, req: ApiRequest) -> AdmissionReply:
        credentials, req.caller = self._joining().admit(_secret_of(req), _applicant_of(req))
        return AdmissionReply(credentials.secret, credentials.settings)

    def _joining(self) -> Joining:
        """Return the use cases for a caller without a token, who must not start their half."""
        if not self._service.has_hosting:  # it runs in each branch that serves TLS
            raise lack_of_tls(self._service.branches.branch_id)
        return self._service.hosting.joining

    def _urls(self) -> list[str]:
        return [f"https://{address}" for address in self._joining().addresses()]


def _secret_of(req: ApiRequest) -> str:
    if req.query_string:
        raise InvalidRequest.of("secret", "must be in the body, because URLs end up in logs")
    return str(req.given["secret"])


def _applicant_of(req: ApiRequest) -> Applicant:
    given = req.given
    return Applicant(
        host=given["host"], ports=tuple(given["ports"]), nonce=given["nonce"], clock=given["clock"]
    )
