ARG BASE=busybox

FROM $BASE AS pages
COPY offer.txt .
RUN mkdir /www && echo "today: $(cat offer.txt)" >/www/index.html

FROM $BASE
COPY --from=pages /www /www
USER 1000
HEALTHCHECK --interval=1s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8000"]
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
