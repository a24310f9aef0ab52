# A branch runs the workers of fleet.toml.

services:
  workers:
    build: { context: ., target: workers }
    environment:
      CYME_BROKER: ${CELERY_BROKER_URL:?name the broker of your application}
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["workers:/var/lib/cyme"]
    restart: unless-stopped
    healthcheck: # it fails until the workers run
      test: python3 -c "import urllib.request as r; r.urlopen('http://127.0.0.1:8000/readyz')"
      start_period: 5m
    stop_grace_period: 1h # the time of your longest task

volumes:
  workers:
