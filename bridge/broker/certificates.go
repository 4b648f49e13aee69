package broker

import (
	"crypto/tls"
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/certexpiry"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

// CertificateExpiries returns when the certificates for NATS and the cluster expire, by the setting that names them. A
// time is zero if the setting has no readable certificate. The caller owns the map.
func (b *Broker) CertificateExpiries() map[string]time.Time {
	expiries := map[string]time.Time{}
	maps.Copy(expiries, b.expiriesAtStart)
	// These files are read again for each new connection.
	if b.IsCluster() {
		expiries["cluster.tls.cert_file"] = certexpiry.OfPEMChain(readOrNil(b.cluster.cfg.TLS.CertFile))
	}
	if b.IsExternal() {
		expiries["nats.tls.cert_file"] = certexpiry.OfPEMChain(readOrNil(b.external.cfg.TLS.CertFile))
		expiries["nats.tls.ca_file"] = certexpiry.OfAuthorities(readOrNil(b.external.cfg.TLS.CAFile))
	}
	return expiries
}

// embeddedExpiries returns the expiry times of the certificates that the embedded server reads only when it starts.
func embeddedExpiries(opts *server.Options, cluster config.Cluster) map[string]time.Time {
	var certificates [][]byte
	for _, c := range []*tls.Config{opts.TLSConfig, opts.Websocket.TLSConfig, opts.MQTT.TLSConfig} {
		if c == nil {
			continue
		}
		for _, chain := range c.Certificates {
			certificates = append(certificates, chain.Certificate...)
		}
	}
	return map[string]time.Time{
		"nats.embedded.config_file": certexpiry.OfChain(certificates),
		"cluster.tls.ca_file":       certexpiry.OfAuthorities(readOrNil(cluster.TLS.CAFile)),
	}
}

// readOrNil returns the content of a file, or nil if path is empty or the file cannot be read.
func readOrNil(path string) []byte {
	data, _ := textfile.ReadPEM(path)
	return data
}
