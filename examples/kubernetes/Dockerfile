# docker build --file examples/kubernetes/Dockerfile --tag registry.example.com/memqos:0.25.0 .
#
# Build from the repository root. Dockerfile.dockerignore keeps the context small.
FROM python:3.15-slim AS build

WORKDIR /src
COPY pyproject.toml README.md LICENSE ./
COPY memqos memqos
COPY cli cli
# Build the wheels and install them into a virtual environment without pip. pip precompiles the
# bytecode, which memqos cannot do later on a read-only file system.
RUN python -m pip wheel --no-cache-dir --wheel-dir /wheels . \
    && python -m venv --without-pip /opt/memqos \
    && python -m pip --python /opt/memqos/bin/python install \
        --no-cache-dir --no-index --find-links /wheels memqos

# Use the same base image, because the virtual environment links to its interpreter.
FROM python:3.15-slim

COPY --from=build /opt/memqos /opt/memqos
RUN ln -s /opt/memqos/bin/memqos /usr/local/bin/memqos

# Run as root, because only root can read kubelet's checkpoint. Drop capabilities instead, as
# base/daemonset.yaml does.
ENTRYPOINT ["memqos"]
CMD ["--help"]
