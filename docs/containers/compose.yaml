# CYME_BASIC_AUTH=ann:PASSWORD RELEASE=v1 docker compose up --build --wait

x-worker: &worker
  build:
    context: .
    target: workers
    args: [RELEASE]
  init: true # as process 1, Celery would miss a TERM during its start
  read_only: true
  tmpfs: [/tmp]
  healthcheck:
    test: [CMD, cyme-probe, ready]
    interval: 10s
    start_period: 5m # the time to import your application
  restart: unless-stopped
  stop_grace_period: 1h # the time of your longest task

services:
  default: # the image's own command, with the prefork pool
    <<: *worker
    deploy: { replicas: 3 }
    environment:
      CELERY_BROKER_URL: ${CELERY_BROKER_URL:?name the broker of your application}
      CYME_GROUP: default

  mail:
    <<: *worker
    command: celery -A shop worker -Q mail -P gevent -c 50 -l INFO --include cyme_worker.attach
    environment:
      CELERY_BROKER_URL: ${CELERY_BROKER_URL}
      CYME_GROUP: mail

  reports:
    <<: *worker
    command: celery -A shop worker -Q reports -P solo -l INFO --include cyme_worker.attach
    environment:
      CELERY_BROKER_URL: ${CELERY_BROKER_URL}
      CYME_GROUP: reports

  watch:
    build: { context: ., target: watch }
    read_only: true
    tmpfs: [/tmp]
    environment:
      CYME_BROKER: ${CELERY_BROKER_URL}
      CYME_BASIC_AUTH: ${CYME_BASIC_AUTH:-} # without users, the page asks for a token
      CYME_ALLOWED_HOST: "*" # every caller needs a password or a token
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["watch:/var/lib/cyme"]
    restart: unless-stopped

volumes:
  watch:
