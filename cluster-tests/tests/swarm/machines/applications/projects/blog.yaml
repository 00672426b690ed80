services:
  wordpress:
    image: ${REGISTRY}/wordpress:1
    restart: always
    ports:
      - 8080:80
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD}
      WORDPRESS_DB_NAME: wordpress
    volumes:
      - wordpress:/var/www/html
    healthcheck:
      test: ["CMD", "curl", "-fso", "/dev/null", "http://localhost/wp-login.php"]

  db:
    image: ${REGISTRY}/mariadb:1
    restart: always
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${DB_PASSWORD}
    volumes:
      - db:/var/lib/mysql
    healthcheck:
      test: ["CMD", "mariadb-admin", "ping", "--protocol=tcp"]

volumes:
  wordpress:
  db:
