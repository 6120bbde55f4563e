# Build from the repository root: docker build -f deploy/Dockerfile -t holdfast .
# With BINARY=prebuilt, the context is a directory with a static holdfast, such as an unpacked archive.
ARG BINARY=source
ARG BASE=gcr.io/distroless/static-debian12:nonroot

FROM golang:1.27 AS source
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=development
RUN CGO_ENABLED=0 go build -trimpath -tags grpcnotrace -ldflags "-s -w -X main.version=${VERSION}" -o /out/holdfast ./cmd/holdfast \
    && mkdir /out/data

FROM scratch AS prebuilt
WORKDIR /out/data
# Patterns, because a builder without BuildKit also runs this stage in a clone, which has no binary.
COPY LICENS[E] holdfas[t] /out/

FROM ${BINARY} AS build

FROM ${BASE}
COPY --from=build /out/holdfast /usr/bin/holdfast
COPY --from=build --chown=65532:65532 /out/data /data
USER 65532:65532
VOLUME /data
# Clients, peers, and probes with metrics.
EXPOSE 7433 7434 7435
ENTRYPOINT ["/usr/bin/holdfast"]
CMD ["serve", "--config", "/etc/holdfast/holdfast.yaml", "--data", "/data", "--metrics-listen", "0.0.0.0:7435"]
