package resolve

import (
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/config"
)

// maxNodeNameBytes is the maximum length of cluster.name.
const maxNodeNameBytes = 64

// checkCluster checks the cluster section. It returns the endpoint of cluster.listen, and true if that is valid.
func (v *validator) checkCluster(c ValidationInput) (endpoint, bool) {
	cluster := c.Cluster
	if !cluster.Enabled() {
		if len(cluster.Routes) > 0 || cluster.Token != "" || cluster.Name != "" || cluster.Advertise != "" ||
			cluster.TLS != (config.ClusterTLS{}) {
			v.addError("cluster.listen", "", "is required by the other cluster settings", "use host:port, such as 0.0.0.0:6222")
		}
		return endpoint{}, false
	}
	v.checkClusterStorage(c)
	if count := len(cluster.Routes); count == 0 || count > config.MaxClusterSize {
		v.addError("cluster.routes", "", "must list 1 to 7 nodes, but lists "+strconv.Itoa(count),
			"list the host:port of every node of a new cluster, including this one, or of any node of a running cluster")
	}
	checkList(v, "cluster.routes", cluster.Routes, strings.ToLower, v.checkNodeAddress)
	if cluster.Advertise != "" {
		v.checkNodeAddress("cluster.advertise", cluster.Advertise)
	}
	if len(cluster.Name) > maxNodeNameBytes || !isHostName(cluster.Name) || strings.Contains(cluster.Name, ".") {
		v.addQuotedError("cluster.name", cluster.Name, "is not a valid node name", `use up to 64 letters, digits, "-" and "_"`)
	}
	hasTLS := cluster.TLS != config.ClusterTLS{}
	if hasTLS {
		v.checkRequired("cluster.tls.ca_file", cluster.TLS.CAFile, "use the path of a PEM file with the authority that signed the nodes' certificates")
		v.checkTLSFiles("cluster.tls", true, cluster.TLS.CertFile, cluster.TLS.KeyFile)
	}
	e, ok := v.parseEndpoint("cluster.listen", cluster.Listen)
	const hint = `set the same random token on every node, for example from "openssl rand -hex 32", or set cluster.tls`
	switch {
	case !ok:
	case e.port == 0:
		v.addQuotedError(e.path, cluster.Listen, "must have a fixed port", "the usual port is 6222")
	case cluster.Token == exampleToken && c.requiresLogin():
		v.addError("cluster.token", "", "is the public example token, with which anyone could bypass the login", hint)
	case cluster.Token != "" || hasTLS:
	case !e.isLoopback():
		v.addError("cluster.token", "", "is required, because cluster.listen is reachable from other machines", hint)
	case c.requiresLogin() || len(c.NATS.Embedded.Users) > 0 ||
		c.NATS.Embedded.ConfigFile != "" || len(c.Listeners.Admin.Tokens) > 0 || c.Listeners.Admin.ClientCAFile != "":
		v.addError("cluster.token", "", "is required, because a local program could otherwise bypass the login through cluster.listen", hint)
	}
	return e, ok
}

// checkClusterStorage checks the settings of the nats section that conflict with a cluster.
func (v *validator) checkClusterStorage(c ValidationInput) {
	if c.NATS.External() {
		v.addQuotedError("cluster.listen", c.Cluster.Listen, "cannot be combined with external NATS", "remove the cluster settings, or nats.url and nats.context")
		return
	}
	if c.NATS.Embedded.Durability == config.DurabilityMemory {
		v.addQuotedError("nats.embedded.durability", config.DurabilityMemory, "is not supported in a cluster", "remove this setting")
	}
	if c.NATS.Replicas == "1" {
		v.addQuotedError("nats.replicas", c.NATS.Replicas, "is not supported in a cluster", "use auto or 3, or 5 with at least five nodes")
	}
}

// checkNodeAddress checks an address that other nodes connect to.
func (v *validator) checkNodeAddress(path, address string) {
	if strings.ContainsAny(address, "/@") { // A URL may contain a password, so the error omits the value.
		v.addError(path, "", "must be host:port, not a URL", "example: 10.0.0.11:6222")
	} else if e, ok := v.parseEndpoint(path, address); ok && (e.port == 0 || e.bindsAllAddresses()) {
		v.addQuotedError(path, address, "must name a host and a port that other nodes can connect to", "example: 10.0.0.11:6222")
	}
}
