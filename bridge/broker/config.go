package broker

import "github.com/natstomp/natstomp/connector/config"

// Config is the "nats" section of the configuration file.
type Config = config.NATS
