# The agent in a container. From the project's folder: docker build -f packaging/container/Dockerfile -t leader .
FROM python:3.15-slim AS build
COPY . /src
RUN python -m venv /opt/build \
    && /opt/build/bin/pip install --no-cache-dir --require-hashes -r /src/packaging/lock/build.txt \
    && /opt/build/bin/pip wheel --no-build-isolation --no-deps --wheel-dir /src/dist /src
RUN python -m venv /opt/leader \
    && /opt/leader/bin/pip install --no-cache-dir --no-deps --require-hashes -r /src/packaging/lock/runtime.txt \
    && /opt/leader/bin/pip install --no-cache-dir --no-index /src/dist/leader-*.whl

FROM python:3.15-slim
# Volumes inherit the owner of these directories. The state in them lets a restarted agent resume its lease.
RUN useradd --system --uid 900 --user-group --home-dir /var/lib/leader --shell /usr/sbin/nologin leader \
    && install --directory --owner=leader --group=leader /run/leader /var/lib/leader
COPY --from=build /opt/leader /opt/leader
# Cron's default PATH includes /usr/bin.
RUN ln -s /opt/leader/bin/leader /opt/leader/bin/leader-once /usr/bin/
# The launcher of late runs, for images that add cron. Cron ignores a file that its group can write.
COPY packaging/cron/leader-catch-up /etc/cron.d/
RUN chmod 644 /etc/cron.d/leader-catch-up
ENV PATH=/opt/leader/bin:$PATH LEADER_RUNTIME_DIR=/run/leader LEADER_STATE_DIR=/var/lib/leader
VOLUME ["/run/leader", "/var/lib/leader"]
USER 900
# Checks only the agent: a Redis outage is no reason to replace the container.
HEALTHCHECK --interval=10s --timeout=8s --start-period=30s CMD ["leader", "health", "--live"]
# A base image may name another signal.
STOPSIGNAL SIGTERM
ENTRYPOINT ["leader"]
CMD ["agent"]
