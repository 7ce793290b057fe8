# Builds pycluster from source inside the container. The release image in deploy/image needs a wheel that was built on Linux.
FROM docker.io/library/rust:1-trixie AS built
RUN apt-get update && apt-get install --yes --no-install-recommends python3-venv
COPY . /source
RUN python3 -m venv /opt/pycluster && /opt/pycluster/bin/pip install --no-cache-dir /source

FROM docker.io/library/debian:trixie-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends python3 \
    && rm -rf /var/lib/apt/lists \
    && useradd --uid 1000 --home-dir /data --create-home pycluster
COPY --from=built /opt/pycluster /opt/pycluster
ENV PATH=/opt/pycluster/bin:$PATH
USER 1000:1000
WORKDIR /data
HEALTHCHECK --start-period=60s CMD ["pycluster", "status"]
# The kernel would discard an unblocked SIGTERM until PID 1 has installed its handler.
ENTRYPOINT ["env", "--block-signal=TERM", "pycluster", "up", "--bind", "*"]
