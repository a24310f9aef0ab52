"""The check that other tests apply to Cyme's scripts."""

import pytest
import redis

from tests.redis_scripts import only_declared_keys

SCRIPT = "redis.call('TIME') redis.call('PUBLISH', 'news', '') redis.call('EXISTS', unpack(ARGV))"
KEYS = ('a "quoted" key', "celery\x06\x163")


def test_only_a_script_that_declares_all_its_keys_passes(redis_url):
    with redis.Redis.from_url(redis_url) as client:
        with only_declared_keys(redis_url):
            client.register_script(SCRIPT)(KEYS, KEYS)
        with pytest.raises(AssertionError, match=r"EXISTS.*celery"), only_declared_keys(redis_url):
            client.eval(SCRIPT, 1, KEYS[0], *KEYS)
