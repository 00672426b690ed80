FROM tools AS zlib
COPY vendor/*.deb /tmp/
RUN echo dependencies && dpkg --install /tmp/*.deb

FROM zlib AS build
USER nobody
WORKDIR /build
RUN --mount=source=src,target=/src --mount=type=tmpfs,target=/tmp --network=none \
    make VPATH=/src LDFLAGS=-static LDLIBS=-lz main

FROM scratch
COPY <<EOF /etc/passwd
app:x:1000:1000::/:
EOF
COPY --from=build --chown=0:0 --chmod=555 /build/main /greet
USER app
ENTRYPOINT ["/greet"]
