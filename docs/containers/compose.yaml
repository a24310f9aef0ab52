# RELEASE=v1 docker compose up --build --wait

services:
  workers:
    build:
      context: .
      target: workers
      args: [RELEASE]
    deploy: { replicas: 3 }
    init: true # as process 1, Celery would miss a TERM during its start
    environment:
      CELERY_BROKER_URL: ${CELERY_BROKER_URL:?name the broker of your application}
    healthcheck:
      test: [CMD, cyme-probe, ready]
      interval: 10s
      start_period: 5m # the time to import your application
    restart: unless-stopped
    stop_grace_period: 1h # the time of your longest task

  watch:
    build: { context: ., target: watch }
    environment:
      CYME_BROKER: ${CELERY_BROKER_URL}
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["watch:/var/lib/cyme"]
    restart: unless-stopped

volumes:
  watch:
