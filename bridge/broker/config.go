package broker

import "github.com/natstomp/natstomp/connector/config"

// Config is the section nats of the configuration.
type Config = config.NATS
