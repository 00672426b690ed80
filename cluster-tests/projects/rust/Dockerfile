# Only what the classic builder knows too: this build is measured beside it.
FROM cargo AS build
RUN useradd -m -u 1000 app && install -d -o app /app
USER app
WORKDIR /app
ENV RUSTFLAGS="-C target-feature=+crt-static"
COPY .cargo .cargo
COPY --chown=app vendor vendor
COPY Cargo.toml ./
RUN echo dependencies && mkdir src && echo 'fn main() {}' >src/main.rs && cargo build --release --offline
COPY --chown=app src src
RUN touch src/main.rs && cargo build --release --offline

FROM scratch
COPY --from=build /app/target/release/greet /usr/local/bin/
USER 1000
CMD ["greet"]
