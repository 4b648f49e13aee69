package cluster

import (
	"errors"
	"fmt"
	"maps"

	"github.com/nats-io/nats.go/micro"
)

const (
	// serviceName is the name of the micro service under which nodes register.
	serviceName = "natstomp"
	// unknownVersion replaces a version that is not a semantic version, such as that of a development build.
	unknownVersion = "0.0.0-dev"
)

// Register registers this node as a NATS micro service (NATS ADR-32), so that `nats micro ls` lists it. The service's
// metadata is extraMetadata plus the key "node". Register may be called once, after Start. Stop removes the service.
func (g *Group) Register(version string, extraMetadata map[string]string) error {
	metadata := maps.Clone(extraMetadata)
	metadata["node"] = g.nodeName
	cfg := micro.Config{Name: serviceName, Version: version, Description: "STOMP for NATS", Metadata: metadata}
	service, err := micro.AddService(g.conn.Conn, cfg)
	if errors.Is(err, micro.ErrConfigValidation) {
		cfg.Version = unknownVersion
		service, err = micro.AddService(g.conn.Conn, cfg)
	}
	if err != nil {
		return fmt.Errorf("registering as a NATS micro service: %w", err)
	}
	g.service = service
	return nil
}
