# 'docker compose up watch' monitors the workers that you already run.
# 'docker compose up workers' runs the workers of fleet.toml.

services:
  watch:
    build: { context: ., target: watch }
    environment:
      CYME_BROKER: ${CELERY_BROKER_URL:?name the broker of your application}
    ports: ["127.0.0.1:5555:8000"]
    volumes: ["watch:/var/lib/cyme"]
    restart: unless-stopped

  workers:
    build: { context: ., target: workers }
    environment:
      CYME_BROKER: ${CELERY_BROKER_URL:?name the broker of your application}
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["workers:/var/lib/cyme"]
    restart: unless-stopped
    stop_grace_period: 1h # the time of your longest task

volumes:
  watch:
  workers:
