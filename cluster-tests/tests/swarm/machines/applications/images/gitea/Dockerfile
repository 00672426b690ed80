FROM scratch
ADD base.tar /
ADD gitea.tar /
COPY entrypoint.sh /usr/local/bin/
RUN echo 1 >/etc/release && echo git:x:1000:1000::/data/git:/bin/bash >>/etc/passwd && echo git:x:1000: >>/etc/group
ENV USER=git GITEA_CUSTOM=/data/gitea
VOLUME /data
EXPOSE 3000
ENTRYPOINT ["bash", "/usr/local/bin/entrypoint.sh"]
CMD ["gitea", "web"]
