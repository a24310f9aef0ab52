"""The URL schemes of the brokers and the result backends that Celery knows."""

from __future__ import annotations

#: Broker schemes that connect over the network and only store messages.
SAFE_BROKER_SCHEMES = frozenset({
    "amqp", "amqps", "gcpubsub", "librabbitmq", "mongodb", "pyamqp", "qpid", "redis", "rediss",
    "sentinel",
})  # fmt: skip

#: Broker schemes that may use files, or the credentials of the machine.
OTHER_BROKER_SCHEMES = frozenset({
    "azureservicebus", "azurestoragequeues", "confluentkafka", "consul", "etcd", "filesystem",
    "kafka", "pgmq", "pyro", "slmq", "sqla", "sqlalchemy", "sqs", "zookeeper",
})  # fmt: skip

BROKER_SCHEMES = SAFE_BROKER_SCHEMES | OTHER_BROKER_SCHEMES

#: Result backends that only store the data that they get, or store nothing.
SAFE_BACKEND_SCHEMES = frozenset({"disabled", "redis", "rediss", "rpc", "sentinel"})

#: Result backends that unpickle stored data or write files.
OTHER_BACKEND_SCHEMES = frozenset({
    "arangodb", "azureblockblob", "cache", "cassandra", "consul", "cosmosdbsql", "couchbase",
    "couchdb", "database", "db", "dynamodb", "elasticsearch", "file", "gs", "mongodb", "s3",
})  # fmt: skip
