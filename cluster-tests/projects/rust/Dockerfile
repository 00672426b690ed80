# Only what the classic builder knows too: this build is measured beside it.
FROM tools AS build
RUN useradd -m -u 1000 app && install -d -o app /app
USER app
WORKDIR /app
COPY .cargo .cargo
COPY --chown=app vendor vendor
COPY Cargo.toml ./
RUN echo dependencies && mkdir src && echo 'fn main() {}' >src/main.rs && cargo build --release --offline
COPY --chown=app src src
RUN touch src/main.rs && cargo build --release --offline

FROM runtime
COPY --from=build /app/target/release/greet /usr/local/bin/
USER 1000
CMD ["greet"]
