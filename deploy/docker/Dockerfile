# A small image for one node. Build it from the root of the repository:
#
#     docker build -f deploy/docker/Dockerfile -t grapevine .
#
# To skip the compiler, unpack a release archive for Linux, and add `--build-context program=DIRECTORY`.
#
# The node runs as an unprivileged user with its data in /data. The root file system can be read-only (`docker run --read-only`).

FROM rust:1-slim-bookworm AS build
WORKDIR /source
COPY Cargo.toml Cargo.lock ./
COPY crdt crdt
COPY src src
COPY docs docs
COPY clients clients
COPY benches benches
COPY examples examples
COPY tests/support tests/support
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo build --profile production --locked --features otlp --bin grapevine \
    && strip -o /grapevine target/production/grapevine

FROM build AS notices
RUN apt-get update && apt-get install --no-install-recommends --yes npm python3
COPY LICENSE-APACHE LICENSE-MIT ./
COPY deploy/notices.py deploy/
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    python3 deploy/notices.py >/THIRD-PARTY-NOTICES

# The same layout as in a release archive.
FROM scratch AS program
COPY --from=build /grapevine /bin/
COPY --from=notices /source/LICENSE-* /THIRD-PARTY-NOTICES /share/doc/grapevine/

FROM debian:bookworm-slim
# The client commands need certificate authorities to connect to https nodes.
RUN apt-get update \
    && apt-get install --no-install-recommends --yes ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 10001 --home-dir /data --shell /usr/sbin/nologin grapevine \
    && install --directory --owner grapevine --group grapevine --mode 0700 /data
COPY --from=program --chmod=755 /bin/grapevine /usr/local/bin/grapevine
COPY --from=program /share/doc/grapevine/LICENSE-* /share/doc/grapevine/THIRD-PARTY-NOTICES /usr/share/doc/grapevine/
USER 10001:10001
VOLUME /data
# 7801: HTTP. 7901: peers, with TCP for sync and UDP for gossip.
EXPOSE 7801/tcp 7901/tcp 7901/udp
ENV GRAPEVINE_DATA=/data \
    GRAPEVINE_HTTP=0.0.0.0:7801 \
    GRAPEVINE_PEER=0.0.0.0:7901 \
    GRAPEVINE_LOG_FORMAT=json
# The check takes the address from GRAPEVINE_HTTP, and works with and without TLS.
HEALTHCHECK --interval=10s --timeout=3s --start-period=5s --retries=3 \
    CMD ["grapevine", "health"]
# After SIGTERM, the node stops being ready, finishes running requests, sends its writes to peers, and closes its files.
STOPSIGNAL SIGTERM
ENTRYPOINT ["grapevine"]
CMD ["serve"]
