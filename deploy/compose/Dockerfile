# Builds pycluster from source inside the container. The release image in deploy/image needs a wheel that was built on Linux.
FROM docker.io/library/python:3.15-trixie AS built
COPY --from=docker.io/library/rust:1.100-slim-trixie /usr/local/cargo /usr/local/cargo
COPY --from=docker.io/library/rust:1.100-slim-trixie /usr/local/rustup /usr/local/rustup
ENV CARGO_HOME=/usr/local/cargo RUSTUP_HOME=/usr/local/rustup PATH=/usr/local/cargo/bin:$PATH
COPY . /source
RUN python3 -m venv /opt/pycluster && /opt/pycluster/bin/pip install --no-cache-dir /source

FROM docker.io/library/python:3.15-slim-trixie
# The base image has no bytecode, and the container's user cannot write any.
RUN python3 -c "import compileall, sysconfig; compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2)" \
    && useradd --uid 1000 --home-dir /data --create-home pycluster
COPY --from=built /opt/pycluster /opt/pycluster
ENV PATH=/opt/pycluster/bin:$PATH
USER 1000:1000
WORKDIR /data
HEALTHCHECK --start-period=60s CMD ["pycluster", "status"]
# The kernel would discard an unblocked SIGTERM until PID 1 has installed its handler.
ENTRYPOINT ["env", "--block-signal=TERM", "pycluster", "up", "--bind", "*"]
