"""The files of ``docs/containers`` agree with each other. ``tests/system/platforms`` runs them."""

from itertools import pairwise
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import yaml

from cyme.cli.flower.translation import USUAL_PORT
from cyme.client import fleet

EXAMPLES = Path(__file__).parents[2] / "docs/containers"
GROUPS = {
    "default": ("celery", "prefork"),
    "mail": ("mail", "gevent"),
    "reports": ("reports", "solo"),
}


def specs(file, kind):
    objects = yaml.safe_load_all((EXAMPLES / file).read_text())
    return {it["metadata"]["name"]: it["spec"] for it in objects if it and it["kind"] == kind}


def queue_and_pool(words):
    options = dict(pairwise(words))
    return options.get("-Q", "celery"), options.get("-P", "prefork")


def test_each_file_has_the_three_groups():
    deployments = specs("kubernetes.yaml", "Deployment")
    scaled = specs("keda.yaml", "ScaledObject")
    services = yaml.safe_load((EXAMPLES / "compose.yaml").read_text())["services"]
    queues = fleet.read(EXAMPLES / "fleet.toml", {}).apps["shop"].queues
    for group, (queue, pool) in GROUPS.items():
        name = f"shop-{group}"
        (container,) = deployments[name]["template"]["spec"]["containers"]
        assert {"name": "CYME_GROUP", "value": group} in container["env"]
        assert queue_and_pool(container.get("args", ())) == (queue, pool)
        assert services[group]["environment"]["CYME_GROUP"] == group
        assert queue_and_pool(services[group].get("command", "").split()) == (queue, pool)
        assert queue in queues
        url = urlsplit(scaled[name]["triggers"][0]["metadata"]["url"])
        assert parse_qs(url.query)["group"] == [group]
        assert scaled[name]["scaleTargetRef"] == {"name": name}
        assert scaled[name]["fallback"]["replicas"] == deployments[name]["replicas"]


def test_each_root_is_read_only():
    for deployment in specs("kubernetes.yaml", "Deployment").values():
        (container,) = deployment["template"]["spec"]["containers"]
        assert container["securityContext"]["readOnlyRootFilesystem"]
    services = yaml.safe_load((EXAMPLES / "compose.yaml").read_text())["services"]
    assert all(each["read_only"] for each in services.values())


def test_the_ingress_of_flower_leads_to_its_usual_port():
    pod = specs("flower.yaml", "Deployment")["flower"]["template"]
    (rule,) = specs("flower.yaml", "Ingress")["flower"]["rules"]
    backend = rule["http"]["paths"][0]["backend"]["service"]
    service = specs("flower.yaml", "Service")[backend["name"]]
    assert service["selector"] == pod["metadata"]["labels"]
    assert backend["port"]["number"] == service["ports"][0]["port"] == int(USUAL_PORT)
