services:
  web:
    build: .
    init: true
    secrets: [db-password]
    deploy:
      replicas: 2
      update_config: {order: start-first}
      rollback_config: {order: start-first}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db-password}
    secrets: [db-password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1, start_period: 1m, start_interval: 1s}
volumes:
  data:
secrets:
  db-password: {file: db-password.txt}
