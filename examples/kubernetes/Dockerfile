# docker build --file examples/kubernetes/Dockerfile --tag registry.example.com/memqos:0.1.0 .
#
# The context is the top of the repository; Dockerfile.dockerignore keeps it small.
FROM python:3.11-slim AS build

WORKDIR /src
COPY pyproject.toml README.md LICENSE ./
COPY memqos memqos
COPY cli cli
# The wheel, then an environment without pip that holds it and its dependencies. pip compiles what
# it installs, which matters: the file system is read-only when memqos runs.
RUN python -m pip wheel --no-cache-dir --wheel-dir /wheels . \
    && python -m venv --without-pip /opt/memqos \
    && python -m pip --python /opt/memqos/bin/python install \
        --no-cache-dir --no-index --find-links /wheels memqos

# The same base, for the environment refers to its interpreter.
FROM python:3.11-slim

COPY --from=build /opt/memqos /opt/memqos
RUN ln -s /opt/memqos/bin/memqos /usr/local/bin/memqos

# No USER: kubelet's checkpoint is readable by root alone. Take capabilities away instead, as
# base/daemonset.yaml does.
ENTRYPOINT ["memqos"]
CMD ["--help"]
