name: shop

services:
  stock:
    image: ${BASE:-busybox}
    command: httpd -f -h /etc
    init: true
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1/hostname
      interval: 1s

  # Stands for a migration: each version runs it once, before its first page is served.
  prepare:
    image: localhost/shop
    command: wget -q -O /dev/null http://stock/hostname
    healthcheck:
      disable: true
    depends_on:
      stock:
        condition: service_healthy

  web:
    build:
      args:
        BASE: ${BASE:-busybox}
    image: localhost/shop
    init: true
    ports:
      - 8090:8000
    depends_on:
      prepare:
        condition: service_completed_successfully
    deploy:
      replicas: ${REPLICAS:-1}
      labels:
        starling.route: https://shop.example.com,port=8000
      update_config:
        order: start-first
