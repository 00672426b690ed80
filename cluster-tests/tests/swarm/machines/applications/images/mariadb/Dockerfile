FROM scratch
ADD mariadb.tar /
COPY entrypoint.sh /usr/local/bin/
RUN sed -i '/^bind-address/d' /etc/mysql/mariadb.conf.d/50-server.cnf && \
    printf '[mariadbd]\nhost-cache-size=0\nskip-name-resolve\n' >/etc/mysql/mariadb.conf.d/05-skipcache.cnf && \
    install -d -o mysql -g mysql -m 1777 /run/mysqld
VOLUME /var/lib/mysql
EXPOSE 3306
ENTRYPOINT ["sh", "/usr/local/bin/entrypoint.sh"]
CMD ["mariadbd"]
