FROM scratch
ADD base.tar /
ADD postgres.tar /
COPY entrypoint.sh /usr/local/bin/
RUN echo postgres:x:999:999::/var/lib/postgresql:/bin/bash >>/etc/passwd && echo postgres:x:999: >>/etc/group
ENV PATH=/opt/postgres/bin:/usr/local/bin:/usr/sbin:/usr/bin PGDATA=/var/lib/postgresql/data LANG=C.UTF-8
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
ENTRYPOINT ["sh", "/usr/local/bin/entrypoint.sh"]
CMD ["postgres"]
