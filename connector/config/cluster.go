package config

// The supported numbers of nodes in a cluster.
const (
	MinClusterSize = 3
	MaxClusterSize = 7
)

// Cluster joins the embedded NATS servers of three to seven natstomp nodes into a cluster that replicates all stored
// messages. Without Listen, natstomp runs as a single node.
type Cluster struct {
	// Listen is the host:port on which this node accepts connections from the other nodes, for example 0.0.0.0:6222.
	// Setting it makes the node part of a cluster. Default empty.
	Listen string `yaml:"listen"`
	// Routes lists the host:port of cluster.listen on other nodes. For a new cluster, list all its nodes on every node,
	// including the node itself. To join a running cluster, one of its nodes is enough. A member also remembers the
	// addresses of the other members, until this setting changes. Default none.
	Routes []string `yaml:"routes"`
	// Token is the password with which the nodes log in to each other. It must be the same on every node. A token or
	// cluster.tls is required if cluster.listen is not a loopback address, and if clients have to log in. If it has at
	// least 32 characters, the generated admin token is derived from it, and is then the same on every node. Default
	// empty.
	Token string `yaml:"token" secret:"true"`
	// Name is the name of this node, which must be unique in the cluster. It may contain letters, digits, "-" and "_".
	// The name is saved in the data directory at the first start and cannot be changed later. If the setting is empty,
	// a new node is named after its host, followed by the port of cluster.listen unless that port is 6222. Default
	// empty.
	Name string `yaml:"name"`
	// Advertise is the host:port at which the other nodes reach this node. If it is empty, they use the address of
	// cluster.listen, or the address from which this node connects if it listens on all addresses. Set it if that is
	// wrong, for example behind network address translation, and on a node that joins with a certificate for a host
	// name. Default empty.
	Advertise string `yaml:"advertise"`
	// AllowDamagedData starts the node even if its data directory has a damaged file. The messages in that file can
	// then be lost on all nodes, so use it only if no other node has a good copy. Default false.
	AllowDamagedData bool `yaml:"allow_damaged_data"`
	// TLS configures mutual TLS between the nodes.
	TLS ClusterTLS `yaml:"tls"`
}

// Enabled reports whether c makes the node part of a cluster.
func (c Cluster) Enabled() bool { return c.Listen != "" && c.Listen != "off" }

// ClusterTLS configures mutual TLS between the nodes of a cluster. Set all three files or none.
type ClusterTLS struct {
	// CAFile is the path of a PEM file with the certificate authority of the nodes. Anyone who has a certificate from
	// this authority can join the cluster, unless cluster.token is set too.
	CAFile string `yaml:"ca_file"`
	// CertFile is the path of a PEM file with this node's certificate. The certificate must be valid for servers and
	// for clients, and must name the node's host as it appears in cluster.advertise or cluster.routes. The file is read
	// again for each new connection.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the private key of the certificate.
	KeyFile string `yaml:"key_file"`
}
