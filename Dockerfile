# The image of ferrolb: static programs and nothing else. `make image` writes the same without a container engine.
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev && rm -rf /var/lib/apt/lists/*
WORKDIR /ferrolb
COPY . .
# The builder of `make image` chooses the flags, runs each program once, and writes the bill of materials.
# Builds for several platforms run at once, so each has its own caches.
ARG TARGETPLATFORM
RUN --mount=type=cache,id=ferrolb-registry-$TARGETPLATFORM,target=/usr/local/cargo/registry \
    --mount=type=cache,id=ferrolb-target-$TARGETPLATFORM,target=/ferrolb/target \
    target=$(rustc -vV | sed -n 's/^host: //p') && \
    cargo run --locked --package ferrolb-release --bin image -- --target "$target" && \
    install -D -m 644 -t /image/usr/local/share/doc/ferrolb LICENSE target/image/sbom.cdx.json && \
    cd "target/image/build/$target/release" && \
    install -D -t /image/usr/local/bin ferrolb ferrolb-controller ferrolb-speaker

FROM scratch
COPY --from=build /image/ /
ENV PATH=/usr/local/bin
# Nobody; the chart names root for speakers, which keep only the capabilities that they need.
USER 65534:65534
CMD ["/usr/local/bin/ferrolb", "--help"]
