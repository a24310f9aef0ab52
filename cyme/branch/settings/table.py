"""The table of settings.

A setting ``stop_timeout_s`` is the flag ``--stop-timeout``, the variable ``CYME_STOP_TIMEOUT`` and
the key ``stop-timeout`` of the settings file, unless its row names another ``key``. The annotation
gives its type, and the kind decides which values are accepted. ``cyme-branch --help`` and the
documentation print the help. A row that names a section starts that section.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, fields
from pathlib import Path

from cyme.base.runtime.timers import timer_s
from cyme.branch.settings import kinds
from cyme.branch.settings.kinds import CLUSTER_PORT, DAY_S, LOOPBACK, YEAR_S, Address
from cyme.branch.settings.rows import Setting, SettingsSection, setting
from cyme.models.access import Role
from cyme.models.branches import INSTANCES_MAX
from cyme.models.names import WATCHED_APP


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The settings of a branch, combined from all sources."""

    address: Address = setting(
        kinds.address,
        "The address of the HTTP API. ADDR defaults to 127.0.0.1; port 0 picks a free port.",
        default=Address(LOOPBACK, 8000),
        section=SettingsSection.BRANCH,
    )
    branch_id: str | None = setting(
        kinds.name,
        "The name of this branch, unique in its cluster.",
        key="id",
        short="i",
        default_text="the name stored in the directory, else the host's name and a suffix",
    )
    instance_dir: Path = setting(
        kinds.path,
        "The directory for the branch's database and tokens, and for the logs and pid files of "
        "its workers. It is created so that only its owner can read it.",
        default=Path("instances"),
        short="D",
    )
    database: str | None = setting(
        kinds.database,
        "The database for the records, as in postgresql://user@host/name or "
        "mysql://user@host/name.",
        key="db",
        default_text="SQLite in the branch's directory",
    )
    state_dir: Path | None = setting(
        kinds.path,
        "The directory that the branches of this user share. It contains the embedded broker and "
        "the secret of a cluster on this machine.",
        default_text="$XDG_STATE_HOME/cyme or ~/.local/state/cyme",
    )
    fleet_file: Path | None = setting(
        kinds.path,
        "A fleet file to apply at the start, as 'cyme apply' does. It may refer to environment "
        "variables. A pause or a limit that was set by hand lasts until its entry changes. If the "
        "file has a fault, a watch keeps its last good file, and any other branch does not start.",
        key="apply",
        default_text="none",
    )
    prune: bool = setting(
        kinds.switch,
        "Delete the schedules and limits that the file of --apply once declared and now lacks.",
        default=False,
    )
    cluster: str = setting(
        kinds.name,
        "The name of the cluster. Branches with the same cluster name find each other. Those of "
        "one user on one machine also share the embedded broker.",
        default="default",
        section=SettingsSection.CLUSTER,
    )
    join: tuple[Address, ...] = setting(
        kinds.peer,
        "The address of a branch on another machine. One reachable branch is enough to find all "
        "the others. May be repeated.",
        default_text="the branches found on this network or known from earlier runs",
        default=(),
    )
    alone: bool = setting(
        kinds.switch,
        "Do not wait for other branches at the start, unless --join or an earlier run names one. "
        "They can still join later.",
        default=False,
    )
    bind: Address = setting(
        kinds.peer,
        "The address that this branch listens on for other branches: an address of this machine, "
        "or 0.0.0.0. The branch binds two ports, PORT and the next one. Any address but loopback "
        "needs --cluster-secret.",
        default=Address(LOOPBACK, 0),
        default_text=f"this machine only; port {CLUSTER_PORT} if an address has none",
    )
    advertise: str | None = setting(
        kinds.host,
        "The host name or address that other branches use to reach this branch.",
        default_text="the bound address, or the machine's address if that is 0.0.0.0",
    )
    usual_address: str | None = setting(
        kinds.ip_address,
        "The IP address that the branch advertises while the machine has it. Otherwise the branch "
        "takes the most similar address of the machine. --advertise takes precedence.",
        default_text="none; init and join write it",
    )
    cluster_address: str | None = setting(
        kinds.cluster_address,
        "The lasting address of a new cluster: a name in DNS, or a TCP load balancer, that leads "
        "to the API of its branches. 'cyme cluster-address' changes it later.",
        default_text="none; the port of the API if a name has none",
    )
    without_multicast: bool = setting(
        kinds.switch,
        "Neither announce this branch nor look for others by UDP multicast. The branch then needs "
        "--join, the cluster's address, or the branches that it remembers.",
    )
    cluster_secret: Path | None = setting(
        kinds.path,
        "The file with the cluster's secret. It must be the same on every machine, and only its "
        "owner may read it. cyme-branch secret FILE creates one. Anyone who has the secret can "
        "run code on every machine of the cluster.",
        default_text="created in the state directory for a cluster on one machine",
    )
    takeover_s: float | None = setting(
        kinds.seconds_or_off,
        "How long this branch waits before it takes over the instances of a failed branch. A "
        "worker that still answers is left alone.",
        default=timer_s(30.0),
    )
    labels: tuple[tuple[str, str], ...] = setting(
        kinds.label,
        "A label of this branch. An instance with labels runs only on branches that have all of "
        "them. May be repeated.",
        key="label",
        default_text="none",
        default=(),
    )
    capacity: int = setting(
        kinds.count(0, 10_000),
        "The maximum number of instances on this branch. New instances go to the branch where "
        "they fit best.",
        default=INSTANCES_MAX,
    )
    drain: bool = setting(
        kinds.switch, "Hand the instances over to other branches before this one stops."
    )
    broker: str | None = setting(
        kinds.broker,
        "The default broker of new apps, as in amqp://user:password@host:5672/vhost or "
        "redis://host:6379/0. Prefer the environment variable: every user of the machine can read "
        "the command line.",
        short="b",
        default_text="an embedded broker, which is not for production",
        section=SettingsSection.BROKER,
    )
    result_backend: str | None = setting(
        kinds.result_backend,
        "Where the workers of new apps keep results.",
        default_text="the broker itself, or this branch for AMQP",
    )
    watch: bool = setting(
        kinds.switch,
        "Monitor the workers on --broker that Cyme did not start, as 'cyme watch' does. The branch "
        "switches their task events on, and lists their queues and tasks in one app.",
    )
    watch_name: str | None = setting(
        kinds.app_name,
        "The name of that app. Attached workers have it in CYME_APP.",
        default_text=WATCHED_APP,
    )
    watch_app: str | None = setting(
        kinds.words,
        "The Celery application of the watched workers, as for celery -A, in the working "
        "directory. Its settings then apply, and --broker is optional.",
    )
    watch_command: str | None = setting(
        kinds.worker_command,
        "In place of --watch-app, the application's own command that starts a worker. The branch "
        "runs it for its settings, and starts no worker.",
    )
    watch_python: Path | None = setting(
        kinds.path, "The interpreter of the watched application.", default_text="that of Cyme"
    )
    watch_show_arguments: bool = setting(
        kinds.switch,
        "Store the arguments of the watched tasks, so that operators can read and search them.",
        default=False,
    )
    watch_links: tuple[tuple[str, str], ...] | None = setting(
        kinds.links,
        "Links from each watched task to your tools, separated by white space, as in "
        "Logs=https://logs.example.com/?q={id}. They add to the parameter links of each app.",
    )
    store: str | None = setting(
        kinds.store,
        "A PostgreSQL database that keeps the history and the state of the watch, so that it "
        "needs no lasting disk.",
    )
    watch_key_prefix: str | None = setting(
        kinds.words, "The global_keyprefix of the watched workers on Redis, without --watch-app."
    )
    watch_control_exchange: str | None = setting(
        kinds.words, "Their control_exchange, without --watch-app.", default_text="celery"
    )
    watch_event_exchange: str | None = setting(
        kinds.words, "Their event_exchange, without --watch-app.", default_text="celeryev"
    )
    flower: bool = setting(
        kinds.switch,
        "Serve Flower's API and metrics, as 'cyme flower' does. Viewers without a token then see "
        "the stored arguments and results of tasks.",
    )
    flower_open_api: bool = setting(
        kinds.switch, "Let anonymous callers use all of that API, unless --read-only is given."
    )
    flower_buckets_s: tuple[float, ...] = setting(
        kinds.bucket,
        "An upper bound in Flower's histogram of run times. May be repeated.",
        default_text="0.005 to 10",
        default=(),
    )
    flower_purge_s: float | None = setting(
        kinds.seconds(0.0, YEAR_S),
        "Remove a worker from Flower's metrics when it has been offline for so many seconds.",
        default_text="never",
    )
    embedded_broker: bool = setting(
        kinds.switch,
        "Give the embedded broker to a new app whose application names no broker, even if RabbitMQ "
        "runs on this machine. Celery's default sends tasks to that RabbitMQ.",
    )
    broker_idle_s: float | None = setting(
        kinds.seconds_or_off,
        "Stop the embedded broker when it has been unused and empty for this many seconds. It is "
        "in use while a branch or a worker runs.",
        default=600.0,
    )
    wait_after_broker_revived_s: float = setting(
        kinds.seconds(0.0, DAY_S),
        "How long workers have to reconnect after a broker outage before the branch restarts them.",
        default=35.0,
    )
    without_http: bool = setting(
        kinds.switch,
        "Serve no HTTP; the branch only keeps its workers running.",
        section=SettingsSection.HTTP,
    )
    unix_socket: Path | None = setting(
        kinds.path,
        "Serve plain HTTP at this socket in place of the address, for a proxy. Every user who can "
        "enter its directory can connect, and counts as a caller from another machine.",
        default_text="none",
    )
    tls_cert: Path | None = setting(
        kinds.path,
        "The certificate chain (PEM). With it, the branch serves HTTPS.",
        default_text="none",
    )
    tls_key: Path | None = setting(
        kinds.path, "The certificate's private key (PEM).", default_text="in the certificate's file"
    )
    auto_tls: bool = setting(
        kinds.switch,
        "Serve HTTPS with a certificate from the cluster's own authority, and renew it. "
        "--tls-cert takes precedence.",
    )
    require_token: bool = setting(
        kinds.switch,
        "Require a token of every caller. Otherwise, on a loopback address, the branch's own user "
        "and root are operators without one, and every user of this machine may read /metrics.",
    )
    insecure: bool = setting(
        kinds.switch,
        "Serve addresses other than loopback without TLS. Anyone who sees the traffic can then "
        "read and use every token and broker password. Tokens are still required.",
    )
    allowed_hosts: tuple[str, ...] = setting(
        kinds.allowed_host,
        "An additional host name that clients may use for this branch. May be repeated. '*' allows "
        "any name to viewers, and to callers with a token or a password.",
        key="allowed-host",
        default_text="this machine's names and the address",
        default=(),
    )
    url_prefix: str = setting(
        kinds.url_prefix,
        "Serve the page and the API under this path, for a proxy that passes the path on.",
        default="",
        default_text="none",
    )
    admin_token: str | None = setting(
        kinds.token,
        "The administrator's token, of 32 to 128 random characters. Each start writes it into "
        "admin.token. Prefer the environment variable to the command line.",
        default_text="a new one at the first start",
    )
    admin_token_file: Path | None = setting(
        kinds.path, "In place of --admin-token, a file that has the token.", default_text="none"
    )
    app_tokens: tuple[tuple[str, Role, str], ...] = setting(
        kinds.app_token,
        "A token with a role in one app, valid on this branch while this setting has it. May be "
        "repeated. Prefer the environment variable to the command line.",
        key="app-token",
        default_text="none",
        default=(),
    )
    basic_auth: tuple[tuple[str, str], ...] = setting(
        kinds.login,
        "A user with a password, who is an operator. Anonymous callers are then refused. May be "
        "repeated. Prefer the environment variable to the command line.",
        default_text="none",
        default=(),
    )
    public: bool = setting(
        kinds.switch,
        "Make anonymous callers viewers, on any address. --basic-auth, --trusted-proxy and "
        "--require-token take precedence.",
    )
    read_only: bool = setting(kinds.switch, "Make every caller without a token a viewer at most.")
    trusted_proxies: tuple[str, ...] = setting(
        kinds.network,
        "The address or network of a proxy that logs people in, and names them and their groups in "
        "headers. Anonymous callers are then refused. May be repeated.",
        key="trusted-proxy",
        default_text="none",
        default=(),
    )
    proxy_roles: tuple[tuple[str, Role], ...] = setting(
        kinds.group_role,
        "The role of a group of that proxy: viewer, support, operator or admin. The group '*' has "
        "all its users. May be repeated.",
        key="proxy-role",
        default_text="none",
        default=(),
    )
    proxy_user_header: str = setting(
        kinds.header,
        "The header in which that proxy names the person.",
        default="X-Forwarded-Email",
        default_text="X-Forwarded-Email",
    )
    proxy_groups_header: str = setting(
        kinds.header,
        "The header in which that proxy lists the person's groups, with commas.",
        default="X-Forwarded-Groups",
        default_text="X-Forwarded-Groups",
    )
    sup_interval_s: float = setting(
        kinds.seconds(0.1, DAY_S),
        "How often the supervisor checks every worker, in seconds. Changes are applied at once.",
        default=timer_s(10.0),
        section=SettingsSection.WORKERS,
    )
    start_timeout_s: float = setting(
        kinds.seconds(1.0, DAY_S),
        "How long a worker may take from its start to its first answer.",
        default=60.0,
    )
    stop_timeout_s: float | None = setting(
        kinds.seconds(0.0, DAY_S),
        "How long a stopping worker may take to finish its tasks. Tasks that run longer are "
        "dropped. Apps and instances can set their own limit.",
        default_text="no limit",
    )
    kill_timeout_s: float = setting(
        kinds.seconds(0.0, DAY_S),
        "How long a worker that has to drop its tasks may take to exit before it is killed.",
        default=10.0,
    )
    unresponsive_after_s: float = setting(
        kinds.seconds(1.0, DAY_S),
        "Restart a worker that has been silent and idle for this many seconds.",
        default=60.0,
    )
    parallel_starts: int | None = setting(
        kinds.count(1, 1024),
        "How many workers start at a time.",
        default_text="four for each processor",
    )
    restarts_max: int = setting(
        kinds.count(0, 1_000_000),
        "How often to restart a worker that keeps failing without running well for a minute. "
        "After one more failure, it stays disabled until you change or restart it.",
        default=9,
    )
    without_task_events: bool = setting(
        kinds.switch,
        "Start workers without task events, and do not switch on those of watched workers. This "
        "saves a little time for each task, but Cyme cannot monitor the tasks. Running workers are "
        "not restarted to apply this.",
    )
    autoreload: bool = setting(
        kinds.switch, "Restart workers when the code of their application changes. For development."
    )
    forget_failed_tasks: bool = setting(
        kinds.switch,
        "Do not keep the messages of failed tasks, so these tasks cannot be run again. An "
        "application can override this with its setting cyme_keep_failed_tasks.",
    )
    webhook_allow: tuple[str, ...] = setting(
        kinds.webhook_target,
        "A destination that queued URLs may reach besides public addresses: a network "
        "(10.0.0.0/8), a host name, or one of the words private, loopback, any. May be repeated.",
        default_text="public addresses only",
        default=(),
    )
    stop_workers_at_exit: bool | None = setting(
        kinds.switch,
        "Stop all workers when the branch stops, and wait until they have finished their tasks. "
        "Otherwise they keep running, and the branch adopts them when it starts again.",
        default=None,
        default_text="only as the first process of a container",
    )
    alert_urls: tuple[str, ...] = setting(
        kinds.target,
        "A URL that receives alerts by POST. The branch sends an alert when an instance is "
        "disabled after failures or is silent, a branch fails, a queue is too deep or has no "
        "consumer, or a broker or a database is unavailable. May be repeated. Prefer the "
        "environment variable to the command line.",
        key="alert-url",
        default_text="nowhere",
        default=(),
        section=SettingsSection.ALERTS,
    )
    external_url: str | None = setting(
        kinds.external_url,
        "The URL at which people reach this branch, with the path of a proxy if it has one. "
        "Alerts link to the page there.",
        default_text="the branch's own address",
    )
    ping_url: str | None = setting(
        kinds.target,
        "A URL that gets a GET each minute while the branch checks for alerts, reaches its brokers "
        "and can deliver alerts. A service such as Healthchecks.io then notices a dead branch.",
        default_text="none",
    )
    alert_secret_file: Path | None = setting(
        kinds.path,
        "The file with the secret that signs alerts. Only its owner may read it. You can set the "
        "variable CYME_ALERT_SECRET instead.",
        default_text="alerts are not signed",
    )
    alert_depths: tuple[tuple[str | None, int], ...] = setting(
        kinds.depth,
        "Send an alert when more messages than this wait in a queue; 0 means no limit. tasks=500 "
        "applies to the queues named tasks. May be repeated.",
        key="alert-queue-depth",
        default=((None, 10_000),),
        default_text="10000",
    )
    loglevel: str = setting(
        kinds.level,
        "How much is logged: debug, info, warning, error or critical.",
        default="INFO",
        short="l",
        section=SettingsSection.LOGGING,
    )
    logfile: Path | None = setting(
        kinds.path,
        "The log file. The branch reopens it when logrotate has moved it, and on SIGHUP.",
        short="f",
        default_text="standard error; cyme-branch.log in the directory with --detach",
    )
    log_workers: bool = setting(
        kinds.switch,
        "Also write the logs of the workers to standard output, each line after the name of its "
        "instance. For containers.",
    )
    log_bytes_max: int = setting(
        kinds.size,
        "Rotate the logs of the workers and of the branch when they exceed this size; 0 means "
        "never.",
        key="log-size",
        default=10 * 1024 * 1024,
        default_text="10M",
    )
    logs_kept: int = setting(
        kinds.count(1, 100),
        "How many rotated files of each log are kept.",
        key="log-keep",
        default=5,
    )
    traces_url: str | None = setting(
        kinds.target,
        "The URL that receives tasks as OpenTelemetry spans, as in "
        "http://localhost:4318/v1/traces (OTLP over HTTP).",
        default_text="nowhere",
    )
    task_history_days: int = setting(
        kinds.count(0, 3650),
        "How many days of task history the branch keeps, in a file in its directory. With 0 it "
        "keeps only the latest 10,000 tasks.",
        default=7,
    )
    task_history_bytes: int = setting(
        kinds.size,
        "The maximum size of the task history on this branch, with its copies of the histories "
        "of others. The oldest tasks are removed first.",
        key="task-history-size",
        default=1024 * 1024 * 1024,
        default_text="1G",
    )
    detach: bool = setting(
        kinds.switch,
        "Run in the background. The command returns when the branch is ready, or prints the error "
        "if it fails to start.",
        section=SettingsSection.PROCESS,
    )
    pidfile: Path | None = setting(kinds.path, "A file for the process id.", default_text="none")
    uid: int | None = setting(
        kinds.user,
        "The user to switch to once the address is bound (name or number).",
        default_text="unchanged",
    )
    gid: int | None = setting(
        kinds.group,
        "The group to switch to once the address is bound (name or number).",
        default_text="the user's own",
    )
    umask: int | None = setting(
        kinds.umask, "The file mode mask, in octal.", default_text="unchanged"
    )
    workdir: Path | None = setting(
        kinds.path,
        "The directory to change to first. Relative paths in other settings are resolved from "
        "there.",
        default_text="the current one",
    )

    @property
    def serves_tls(self) -> bool:
        has_port = not (self.without_http or self.unix_socket)
        return has_port and (self.tls_cert is not None or self.auto_tls)

    @property
    def has_automatic_certificate(self) -> bool:
        """Whether all clients see the certificate from the cluster's authority."""
        return self.serves_tls and self.tls_cert is None

    @property
    def watched_app(self) -> str | None:
        """The app of the watched workers; None if the branch watches none."""
        return (self.watch_name or WATCHED_APP) if self.watch else None

    @property
    def watches_application(self) -> bool:
        """Whether the options name the application of the watched workers."""
        return bool(self.watch_app or self.watch_command)


def _rows() -> Iterator[Setting]:
    section = SettingsSection.BRANCH
    for each in fields(Settings):
        section = each.metadata.get("section", section)
        key = each.name.removesuffix("_s").replace("_", "-")
        row = {"key": key, **each.metadata, "section": section}
        yield Setting(field=each.name, default=each.default, **row)


TABLE = tuple(_rows())
