# The natstomp image contains one static binary and no shell, and runs as a non-root user.
#
#   docker build -t natstomp .
#   docker run -p 127.0.0.1:61613:61613 -p 127.0.0.1:4223:4223 -p 127.0.0.1:8161:8161 -v natstomp:/data natstomp
FROM golang:1.27.5 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.version=${VERSION}" -o /out/natstomp ./cmd/natstomp
RUN mkdir /out/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/natstomp /natstomp
COPY --from=build /src/deploy/image.yaml /etc/natstomp/natstomp.yaml
# The embedded NATS server stores messages in ./natstomp-data. Name the volume to use it with a later container.
COPY --from=build --chown=65532:65532 /out/data /data
VOLUME /data
WORKDIR /data
USER 65532:65532
# STOMP, STOMP over WebSocket, the NATS gateway, the web UI, and the port between the nodes if cluster.listen is set.
EXPOSE 61613 15674 4223 8161 6222
# The start period allows for recovering a large message store after a crash.
HEALTHCHECK --interval=10s --timeout=15s --start-period=10m CMD ["/natstomp", "health"]
ENTRYPOINT ["/natstomp"]
CMD ["serve"]
