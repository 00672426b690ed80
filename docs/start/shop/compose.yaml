services:
  web:
    build: .
    init: true
    secrets: [db-password]
    deploy:
      replicas: 2
      update_config: {order: start-first}
      rollback_config: {order: start-first}
      labels:
        # Every host serves this name over HTTPS.
        starling.route: https://shop.example.com,port=8000
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db-password}
    secrets: [db-password]
    volumes: ["data:/var/lib/postgresql/data"]
    deploy:
      labels:
        starling.backup: every=1h,keep-last=24,keep-daily=14
        # Another host keeps a copy of the volume, and takes over if this one is lost.
        starling.standby: every=5s,failover=auto
volumes:
  data:
secrets:
  db-password: {file: db-password.txt}
