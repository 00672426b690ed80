# A web server and psql stand in for your application.
FROM postgres:17
COPY --from=busybox:musl /bin/busybox /opt/busybox
COPY --chmod=755 index.cgi /www/cgi-bin/
USER postgres
HEALTHCHECK --start-period=1m --start-interval=1s CMD ["/opt/busybox", "wget", "-qO-", "http://127.0.0.1:8000/?health"]
CMD ["/opt/busybox", "httpd", "-f", "-p", "8000", "-h", "/www"]
