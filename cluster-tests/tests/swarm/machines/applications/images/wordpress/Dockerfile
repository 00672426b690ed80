FROM scratch
ADD wordpress.tar /
COPY wp-config.php /usr/src/wordpress/
COPY entrypoint.sh /usr/local/bin/
RUN echo 1 >/etc/release && chown www-data:www-data /var/www/html && \
    ln -sf /dev/stderr /var/log/apache2/error.log && ln -sf /dev/stdout /var/log/apache2/access.log
WORKDIR /var/www/html
VOLUME /var/www/html
EXPOSE 80
STOPSIGNAL SIGWINCH
ENTRYPOINT ["sh", "/usr/local/bin/entrypoint.sh"]
CMD ["apache2", "-DFOREGROUND"]
