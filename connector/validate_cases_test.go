package connector_test

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
)

// invalidCase is a change to the default configuration, with the exact list of field paths that Validate must report.
type invalidCase struct {
	name         string
	modifyConfig func(c *connector.Config)
	wantPaths    []string
}

// wantErrorPaths returns its arguments as a slice, to keep the tables short.
func wantErrorPaths(paths ...string) []string { return paths }

func invalidListenerCases() []invalidCase {
	const tcp = "listeners.tcp.address"
	var cases []invalidCase
	for _, address := range []string{
		"61613", "localhost", ":", "127.0.0.1:", "127.0.0.1:x", "127.0.0.1:-1", "127.0.0.1:65536", "::1:61613", "127.0.0.1 :1", "a/b:1", "tcp://127.0.0.1:1",
		"on", "Off", "[::1]:http", "127.0.0.1:1:2", "b\u00fccher:1",
	} {
		cases = append(cases, invalidCase{"tcp at " + address, func(c *connector.Config) { c.Listeners.TCP.Address = address }, wantErrorPaths(tcp)})
	}
	return append(cases,
		invalidCase{"tcp on a public address", func(c *connector.Config) { c.Listeners.TCP.Address = "0.0.0.0:61613" }, wantErrorPaths(tcp)},
		invalidCase{"tcp on all addresses", func(c *connector.Config) { c.Listeners.TCP.Address = ":61613" }, wantErrorPaths(tcp)},
		invalidCase{"tcp on a named host", func(c *connector.Config) { c.Listeners.TCP.Address = "example.org:61613" }, wantErrorPaths(tcp)},
		invalidCase{"tcp on all IPv6 addresses", func(c *connector.Config) { c.Listeners.TCP.Address = "[::]:61613" }, wantErrorPaths(tcp)},
		invalidCase{"admin on a public address", func(c *connector.Config) { c.Listeners.Admin.Address = "10.0.0.1:8161" }, wantErrorPaths("listeners.admin.address")},
		invalidCase{"ws on a public address", func(c *connector.Config) { c.Listeners.WS.Address = "10.0.0.1:1" }, wantErrorPaths("listeners.ws.address")},
		invalidCase{"ws and tcp on one port", func(c *connector.Config) { c.Listeners.WS.Address = "localhost:61613" }, wantErrorPaths("listeners.ws.address")},
		invalidCase{"NATS port taken by admin", func(c *connector.Config) { c.NATS.Embedded.Listen = "127.0.0.1:8161" }, wantErrorPaths("nats.embedded.listen")},
		invalidCase{
			"wildcard address conflicts with a specific address",
			func(c *connector.Config) { c.AllowInsecure = true; c.Listeners.Admin.Address = ":61613" },
			wantErrorPaths("listeners.admin.address"),
		},
		invalidCase{"tls without files", func(c *connector.Config) { c.Listeners.TLS.Address = "127.0.0.1:61614" }, wantErrorPaths("listeners.tls.cert_file", "listeners.tls.key_file")},
		invalidCase{"tls on a public address", func(c *connector.Config) {
			c.Listeners.TLS = connector.TLSListener{Address: ":61614", CertFile: "a", KeyFile: "b"}
		}, wantErrorPaths("listeners.tls.address")},
		invalidCase{"admin certificate alone", func(c *connector.Config) { c.Listeners.Admin.CertFile = "c" }, wantErrorPaths("listeners.admin.key_file")},
		invalidCase{"admin key alone", func(c *connector.Config) { c.Listeners.Admin.KeyFile = "k" }, wantErrorPaths("listeners.admin.cert_file")},
		invalidCase{
			"admin client CA without TLS", func(c *connector.Config) { c.Listeners.Admin.ClientCAFile = "ca" },
			wantErrorPaths("listeners.admin.cert_file", "listeners.admin.key_file"),
		},
		invalidCase{"admin host name with a port", func(c *connector.Config) { c.Listeners.Admin.Hostnames = []string{"a:1"} }, wantErrorPaths("listeners.admin.hostnames[0]")},
		invalidCase{"token without hash", func(c *connector.Config) { c.Listeners.Admin.Tokens = []string{"ann:secret:read"} }, wantErrorPaths("listeners.admin.tokens")},
		invalidCase{"open gateway", func(c *connector.Config) { c.Listeners.NATS.Address = "0.0.0.0:4223" }, wantErrorPaths("listeners.nats.address")},
		invalidCase{"certificates only on the gateway", func(c *connector.Config) {
			c.Listeners.NATS = connector.TLSListener{Address: "0.0.0.0:4223", ClientCAFile: "ca", ProxyProtocol: []string{"x"}}
		}, wantErrorPaths("listeners.tcp.address", "listeners.ws.address", "listeners.nats.proxy_protocol[0]", "listeners.nats.cert_file", "listeners.nats.key_file")},
		invalidCase{"path of the gateway", func(c *connector.Config) {
			c.Listeners.NATS.Address, c.Listeners.WS.Paths = "127.0.0.1:4223", []string{"/nats"}
		}, wantErrorPaths("listeners.nats.address")},
		invalidCase{"tls key alone", func(c *connector.Config) { c.Listeners.TLS.KeyFile = "k" }, wantErrorPaths("listeners.tls.cert_file")},
		invalidCase{"wss certificate alone", func(c *connector.Config) { c.Listeners.WSS.CertFile = "k" }, wantErrorPaths("listeners.wss.key_file")},
		invalidCase{"wss key alone", func(c *connector.Config) { c.Listeners.WSS.KeyFile = "k" }, wantErrorPaths("listeners.wss.cert_file")},
		invalidCase{"wss with an invalid address", func(c *connector.Config) {
			c.Listeners.WSS = connector.WSSListener{Address: "x", CertFile: "a", KeyFile: "b"}
		}, wantErrorPaths("listeners.wss.address")},
		invalidCase{"ws without path", func(c *connector.Config) { c.Listeners.WS.Paths = nil }, wantErrorPaths("listeners.ws.paths")},
		invalidCase{"ws paths", func(c *connector.Config) {
			c.Listeners.WS.Paths = []string{"/a", "b", "/a", "/a b", "/{x}", "/a?b", ""}
		}, wantErrorPaths("listeners.ws.paths[1]", "listeners.ws.paths[2]", "listeners.ws.paths[3]", "listeners.ws.paths[4]", "listeners.ws.paths[5]", "listeners.ws.paths[6]")},
		invalidCase{"wss without path", func(c *connector.Config) {
			c.Listeners.WS = connector.WSListener{}
			c.Listeners.WSS = connector.WSSListener{Address: "127.0.0.1:0", CertFile: "a", KeyFile: "b"}
		}, wantErrorPaths("listeners.ws.paths")},
		invalidCase{"ws origins", func(c *connector.Config) {
			c.Listeners.WS.Origins = []string{"*", "https://a", "https://a:1", "a", "https://a/", "https://u@a", "//a", ":"}
		}, wantErrorPaths("listeners.ws.origins[3]", "listeners.ws.origins[4]", "listeners.ws.origins[5]", "listeners.ws.origins[6]", "listeners.ws.origins[7]")},
		invalidCase{"proxies", func(c *connector.Config) {
			l, networks := &c.Listeners, []string{"10.0.0.0/8", "10.0.0.1"}
			l.TCP.ProxyProtocol, l.TLS.ProxyProtocol, l.WS.ProxyProtocol, l.WSS.ProxyProtocol, l.Admin.ProxyProtocol = networks, networks, networks, networks, networks
		}, wantErrorPaths("listeners.tcp.proxy_protocol[1]", "listeners.tls.proxy_protocol[1]", "listeners.ws.proxy_protocol[1]", "listeners.wss.proxy_protocol[1]", "listeners.admin.proxy_protocol[1]")},
		invalidCase{"ws sockjs", func(c *connector.Config) { c.Listeners.WS.SockJS = "sockjs" }, wantErrorPaths("listeners.ws.sockjs")},
		invalidCase{"sockjs with a slash", func(c *connector.Config) { c.Listeners.WS.SockJS = "/" }, wantErrorPaths("listeners.ws.sockjs")},
		invalidCase{"ws frame", func(c *connector.Config) { c.Listeners.WS.MaxFrame = 127 }, wantErrorPaths("listeners.ws.max_frame")},
		invalidCase{"negative frame", func(c *connector.Config) { c.Listeners.WS.MaxFrame = -1 }, wantErrorPaths("listeners.ws.max_frame")},
	)
}

func invalidAuthCases() []invalidCase {
	jwt := func(c *connector.Config) *connector.JWT {
		c.Auth.Mode, c.Auth.JWT.HMACSecret = "jwt", connector.Secret(strings.Repeat("k", 32))
		return &c.Auth.JWT
	}
	ldap := func(c *connector.Config) *connector.LDAP {
		l := &c.Auth.LDAP
		c.Auth.Mode, l.URL, l.BindDN, l.BindPassword, l.UserBase = "ldap", "ldaps://example.org", "cn=a", "b", "dc=c"
		return l
	}
	return []invalidCase{
		{"ldap without settings", func(c *connector.Config) { c.Auth.Mode = "ldap" }, wantErrorPaths("auth.ldap.url", "auth.ldap.bind_dn", "auth.ldap.bind_password", "auth.ldap.user_base")},
		{"directory in mode none", func(c *connector.Config) { ldap(c); c.Auth.Mode = "none" }, wantErrorPaths("auth.ldap.url")},
		{"LDAP scheme", func(c *connector.Config) { ldap(c).URL = "cldap://example.org" }, wantErrorPaths("auth.ldap.url")},
		{"LDAP URL with a password", func(c *connector.Config) { ldap(c).URL = "ldap://a:b@example.org" }, wantErrorPaths("auth.ldap.url")},
		{"no name attribute", func(c *connector.Config) { ldap(c).NameAttribute = "" }, wantErrorPaths("auth.ldap.name_attribute")},
		{"no LDAP timeout", func(c *connector.Config) { ldap(c).Timeout = 0 }, wantErrorPaths("auth.ldap.timeout")},
		{"constant user filter", func(c *connector.Config) { ldap(c).UserFilter = "(uid=%s)" }, wantErrorPaths("auth.ldap.user_filter")},
		{"constant group filter", func(c *connector.Config) { ldap(c).GroupFilter = "(cn=*)" }, wantErrorPaths("auth.ldap.group_filter")},
		{"mode", func(c *connector.Config) { c.Auth.Mode = "open" }, wantErrorPaths("auth.mode")},
		{"no mode", func(c *connector.Config) { c.Auth.Mode = "" }, wantErrorPaths("auth.mode")},
		{"unknown method in a list", func(c *connector.Config) { jwt(c); c.Auth.Mode = "jwt,open" }, wantErrorPaths("auth.mode")},
		{"none in a list", func(c *connector.Config) { jwt(c); c.Auth.Mode = "jwt,none" }, wantErrorPaths("auth.mode")},
		{"list without settings", func(c *connector.Config) { c.Auth.Mode = "users, jwt" }, wantErrorPaths("auth.users_file", "auth.jwt")},
		{"users without file", func(c *connector.Config) { c.Auth.Mode = "users" }, wantErrorPaths("auth.users_file")},
		{"default user in mode none", func(c *connector.Config) { c.Auth.DefaultUser = "guest" }, wantErrorPaths("auth.default_user")},
		{"users file in mode none", func(c *connector.Config) { c.Auth.UsersFile = "f" }, wantErrorPaths("auth.users_file")},
		{"users file in mode jwt", func(c *connector.Config) { jwt(c); c.Auth.UsersFile = "f" }, wantErrorPaths("auth.users_file")},
		{"jwt without key", func(c *connector.Config) { c.Auth.Mode = "jwt" }, wantErrorPaths("auth.jwt")},
		{"short secret", func(c *connector.Config) { jwt(c).HMACSecret = "0123456789012345678901234567890" }, wantErrorPaths("auth.jwt.hmac_secret")},
		{"keys in mode none", func(c *connector.Config) {
			jwt(c).JWKS = "f"
			c.Auth.JWT.PublicKeyFiles = []string{"f"}
			c.Auth.Mode = "none"
		}, wantErrorPaths("auth.jwt.hmac_secret", "auth.jwt.public_key_files", "auth.jwt.jwks")},
		{"key files", func(c *connector.Config) { jwt(c).PublicKeyFiles = []string{"a", "", "a"} }, wantErrorPaths("auth.jwt.public_key_files[1]", "auth.jwt.public_key_files[2]")},
		{"unknown meaning of spaces", func(c *connector.Config) { jwt(c).SpacesInRoles = "yes" }, wantErrorPaths("auth.jwt.spaces_in_roles")},
		{"JWKS over http", func(c *connector.Config) { jwt(c).JWKS = "http://example.org/keys" }, wantErrorPaths("auth.jwt.jwks")},
		{"JWKS without host", func(c *connector.Config) { jwt(c).JWKS = "https:///keys" }, wantErrorPaths("auth.jwt.jwks")},
		{"JWKS with an invalid URL", func(c *connector.Config) { jwt(c).JWKS = "https://%zz" }, wantErrorPaths("auth.jwt.jwks")},
		{"leeway", func(c *connector.Config) { jwt(c).Leeway = -1 }, wantErrorPaths("auth.jwt.leeway")},
		{"lifetime", func(c *connector.Config) { jwt(c).MaxTokenLifetime = -time.Hour }, wantErrorPaths("auth.jwt.max_token_lifetime")},
		{"cookie", func(c *connector.Config) { jwt(c).Cookie = "a b" }, wantErrorPaths("auth.jwt.cookie")},
		{"cookie of another mode", func(c *connector.Config) { c.Auth.JWT.Cookie = "token" }, wantErrorPaths("auth.jwt.cookie")},
		{"cookie with all origins allowed", func(c *connector.Config) {
			jwt(c).Cookie = "token"
			c.Listeners.WS.Origins = []string{"*"}
		}, wantErrorPaths("auth.jwt.cookie")},
		{"no claims", func(c *connector.Config) { jwt(c).ClientIDClaims = nil }, wantErrorPaths("auth.jwt.client_id_claims")},
		{"claims", func(c *connector.Config) { jwt(c).ClientIDClaims = []string{"", "sub", "sub"} }, wantErrorPaths("auth.jwt.client_id_claims[0]", "auth.jwt.client_id_claims[2]")},
		{"model without policy", func(c *connector.Config) { c.Authz.Model = "m" }, wantErrorPaths("authz.model")},
	}
}

func invalidNATSCases() []invalidCase {
	useExternalNATS := func(c *connector.Config) *broker.Config {
		c.NATS.URL = "nats://example.org:4222"
		return &c.NATS
	}
	cases := []invalidCase{
		{"context", func(c *connector.Config) { c.NATS.Context = "a b" }, wantErrorPaths("nats.context")},
		{"credentials without an external server", func(c *connector.Config) {
			n := &c.NATS
			n.Creds, n.NKey, n.User, n.Password, n.Token = "f", "f", "u", "p", "t"
		}, wantErrorPaths("nats.creds", "nats.nkey", "nats.user", "nats.token")},
		{"TLS without an external server", func(c *connector.Config) { c.NATS.TLS.First = true }, wantErrorPaths("nats.tls")},
		{"CA without an external server", func(c *connector.Config) { c.NATS.TLS.CAFile = "f" }, wantErrorPaths("nats.tls")},
		{"two credentials", func(c *connector.Config) { n := useExternalNATS(c); n.Creds, n.Token = "f", "t" }, wantErrorPaths("nats.token")},
		{"all credentials", func(c *connector.Config) {
			n := useExternalNATS(c)
			n.URL = "nats://u:p@example.org"
			n.Creds, n.NKey, n.User, n.Token = "f", "f", "u", "t"
		}, wantErrorPaths("nats.creds", "nats.nkey", "nats.user", "nats.token")},
		{"password without user", func(c *connector.Config) { useExternalNATS(c).Password = "p" }, wantErrorPaths("nats.password")},
		{"client certificate alone", func(c *connector.Config) { useExternalNATS(c).TLS.CertFile = "f" }, wantErrorPaths("nats.tls.key_file")},
		{"client key alone", func(c *connector.Config) { useExternalNATS(c).TLS.KeyFile = "f" }, wantErrorPaths("nats.tls.cert_file")},
		{"domain", func(c *connector.Config) { useExternalNATS(c).Domain = "a.b" }, wantErrorPaths("nats.domain")},
		{"replicas", func(c *connector.Config) { c.NATS.Replicas = "2" }, wantErrorPaths("nats.replicas")},
		{"publish timeout", func(c *connector.Config) { c.NATS.PublishTimeout = 0 }, wantErrorPaths("nats.publish_timeout")},
		{"no store", func(c *connector.Config) { c.NATS.Embedded.StoreDir = "" }, wantErrorPaths("nats.embedded.store_dir")},
		{"embedded durability", func(c *connector.Config) { c.NATS.Embedded.Durability = "disk" }, wantErrorPaths("nats.embedded.durability")},
		{"embedded listen", func(c *connector.Config) { c.NATS.Embedded.Listen = "4222" }, wantErrorPaths("nats.embedded.listen")},
		{"embedded listen on a public address", func(c *connector.Config) { c.NATS.Embedded.Listen = "0.0.0.0:4222" }, wantErrorPaths("nats.embedded.listen")},
		{"embedded users", func(c *connector.Config) {
			c.NATS.Embedded.Users = []string{"a:b", "secret", ":p", "u:", "u u:p", "a:c"}
		}, wantErrorPaths("nats.embedded.users[1]", "nats.embedded.users[2]", "nats.embedded.users[3]", "nats.embedded.users[4]", "nats.embedded.users[5]")},
	}
	for _, list := range []string{
		"nats://a,", "nats://", "http://a", "nats://a:x", "nats://a:0", "nats://a:99999", "nats://a,,nats://b", "nats://a,ws://b", "nats://a b", "a:b:c",
	} {
		cases = append(cases, invalidCase{"url " + list, func(c *connector.Config) { c.NATS.URL = list }, wantErrorPaths("nats.url")})
	}
	return cases
}

func invalidDestinationCases() []invalidCase {
	const bindingPath = "destinations.bindings[0]"
	withBinding := func(b connector.Binding) func(c *connector.Config) {
		return func(c *connector.Config) { c.Destinations.Bindings = []connector.Binding{b} }
	}
	return []invalidCase{
		{"bare names", func(c *connector.Config) { c.Destinations.BareNames = "queue" }, wantErrorPaths("destinations.bare_names")},
		{"pattern", func(c *connector.Config) { c.Destinations.DefaultPattern = "topic" }, wantErrorPaths("destinations.default_pattern")},
		{"topic prefix", func(c *connector.Config) { c.Destinations.Subjects.Topic = "$x." }, wantErrorPaths("destinations.subjects.topic")},
		{"store prefix", func(c *connector.Config) { c.Destinations.Subjects.Store = "" }, wantErrorPaths("destinations.subjects.store")},
		{"queue prefix", func(c *connector.Config) { c.Destinations.Subjects.Queue = "q" }, wantErrorPaths("destinations.subjects.queue")},
		{"command prefix", func(c *connector.Config) { c.Destinations.Subjects.Command = "a..b." }, wantErrorPaths("destinations.subjects.command")},
		{"query prefix", func(c *connector.Config) { c.Destinations.Subjects.Query = "stomp.store.x." }, wantErrorPaths("destinations.subjects.query")},
		{"all prefixes", func(c *connector.Config) { c.Destinations.Subjects = connector.Subjects{Topic: "*."} }, wantErrorPaths(
			"destinations.subjects.topic", "destinations.subjects.store", "destinations.subjects.queue",
			"destinations.subjects.command", "destinations.subjects.query",
		)},
		{"empty binding", withBinding(connector.Binding{}), wantErrorPaths(bindingPath+".destination", bindingPath)},
		{"binding without a target", withBinding(connector.Binding{Destination: "/queue/a"}), wantErrorPaths(bindingPath)},
		{"binding of a bad destination", withBinding(connector.Binding{Destination: "/queue/a\tb", Subject: "a"}), wantErrorPaths(bindingPath + ".destination")},
		{"binding of a pattern", withBinding(connector.Binding{Destination: "/topic/a/*", Subject: "a"}), wantErrorPaths(bindingPath + ".destination")},
		{"binding of a reply address", withBinding(connector.Binding{Destination: "/reply/a", Subject: "a"}), wantErrorPaths(bindingPath + ".destination")},
		{"binding to a wildcard", withBinding(connector.Binding{Destination: "/topic/a", Subject: "a.*"}), wantErrorPaths(bindingPath + ".subject")},
		{"binding to an empty token", withBinding(connector.Binding{Destination: "/topic/a", Subject: "a..b"}), wantErrorPaths(bindingPath + ".subject")},
		{"consumer without stream", withBinding(connector.Binding{Destination: "/queue/a", Subject: "a", Consumer: "c"}), wantErrorPaths(bindingPath + ".consumer")},
		{"names", withBinding(connector.Binding{Destination: "/queue/a", Stream: "a.b", Consumer: "c d"}), wantErrorPaths(bindingPath+".stream", bindingPath+".consumer")},
		{"topic with a consumer", withBinding(connector.Binding{Destination: "/topic/a", Subject: "a", Stream: "S", Consumer: "c"}), wantErrorPaths(bindingPath + ".consumer")},
		{"query with a stream", withBinding(connector.Binding{Destination: "/query/a", Stream: "S"}), wantErrorPaths(bindingPath+".stream", bindingPath+".subject")},
		{"store without a stream", withBinding(connector.Binding{Destination: "/topic-store/a", Subject: "a"}), wantErrorPaths(bindingPath + ".stream")},
		{"prefix without a subject", withBinding(connector.Binding{Destination: "/queue/a/", Stream: "S"}), wantErrorPaths(bindingPath + ".subject")},
		{"prefix with a consumer", withBinding(connector.Binding{Destination: "/queue/a/", Subject: "a", Stream: "S", Consumer: "c"}), wantErrorPaths(bindingPath + ".consumer")},
		{"binding to the API", withBinding(connector.Binding{Destination: "/topic/a/", Subject: "$JS.API"}), wantErrorPaths(bindingPath)},
		{"binding into another pattern", withBinding(connector.Binding{Destination: "/topic/a", Subject: "stomp.queue.a"}), wantErrorPaths(bindingPath)},
		{"binding twice by an alias", func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{{Destination: "/queue/a", Stream: "S"}, {Destination: "/queues/a", Stream: "T"}}
		}, wantErrorPaths("destinations.bindings[1]")},
		{"binding twice", func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{{Destination: "/queue/a", Stream: "S"}, {Destination: "/queue/a", Stream: "T"}}
		}, wantErrorPaths("destinations.bindings[1]")},
		{"stored topics", func(c *connector.Config) {
			c.Destinations.StoredTopics = []string{"/topic/a/>", "/topic/>/a", "/queue/a", "", "/topic/a/>", "/topic/>"}
		}, wantErrorPaths("destinations.stored_topics[1]", "destinations.stored_topics[2]", "destinations.stored_topics[3]", "destinations.stored_topics[4]", "destinations.stored_topics[5]")},
		{"hosts", func(c *connector.Config) {
			c.Destinations.Hosts = []string{"shop", "/", "/shop", "@hr", strings.Repeat("a", 65), "a\n", "any text/v1.0"}
		}, wantErrorPaths("destinations.hosts[1]", "destinations.hosts[2]", "destinations.hosts[3]", "destinations.hosts[4]", "destinations.hosts[5]")},
		{"listed default host", func(c *connector.Config) {
			c.Destinations.Hosts = []string{"shop"}
			c.Destinations.DefaultHost = "/shop"
		}, wantErrorPaths("destinations.default_host")},
		{"names in unknown hosts", func(c *connector.Config) {
			c.Destinations.Hosts = []string{"shop"}
			c.Destinations.StoredTopics = []string{"/topic/@shop/a", "/topic/@shpo/a", "/topic/@shop/>"}
			c.Queues.Declare, c.Queues.Sessions = []string{"@shop.a", "@hr.a", "@shop"}, []string{"@shop.a*", "@*.a"}
			c.Queues.DeadLetterQueue = "@shop.dead"
		}, wantErrorPaths("destinations.stored_topics[1]", "destinations.stored_topics[2]", "queues.dead_letter_queue",
			"queues.declare[1]", "queues.declare[2]", "queues.sessions[1]")},
		{"exchange that leaves its host", func(c *connector.Config) {
			c.Destinations.Hosts = []string{"shop", "hr"}
			bindings := []config.ExchangeBinding{{Key: "k", To: []string{"/queue/a", "/queue/@shop.b", "/queue/@hr.a"}}}
			c.Destinations.Exchanges = []config.Exchange{{Name: "@shop.x", Bindings: bindings}, {Name: "x", Bindings: bindings}}
		}, wantErrorPaths("destinations.exchanges[0].bindings[0].to[2]", "destinations.exchanges[1].bindings[0].to[1]",
			"destinations.exchanges[1].bindings[0].to[2]")},
		{"durable topics", func(c *connector.Config) {
			c.Destinations.DurableTopics = []string{"/topic/>", "/queue/a"}
		}, wantErrorPaths("destinations.durable_topics[1]")},
		{"exchange", func(c *connector.Config) {
			c.Destinations.Exchanges = []connector.Exchange{{Name: "a/b", Type: "headers", Choose: "last", Bindings: []connector.ExchangeBinding{{To: []string{"/reply/a"}}}}}
		}, wantErrorPaths(
			"destinations.exchanges[0].name", "destinations.exchanges[0].type", "destinations.exchanges[0].choose",
			"destinations.exchanges[0].bindings[0].key", "destinations.exchanges[0].bindings[0].to[0]",
		)},
	}
}

func invalidLimitCases() []invalidCase {
	cases := []invalidCase{
		{"connections", func(c *connector.Config) { c.Limits.Connections = -1 }, wantErrorPaths("limits.connections")},
		{"connections per user", func(c *connector.Config) { c.Limits.ConnectionsPerUser = -1 }, wantErrorPaths("limits.connections_per_user")},
		{"connect timeout", func(c *connector.Config) { c.Limits.ConnectTimeout = 0 }, wantErrorPaths("limits.connect_timeout")},
		{"negative heartbeat", func(c *connector.Config) { c.Limits.Heartbeat = -time.Second }, wantErrorPaths("limits.heartbeat")},
		{"heartbeat in microseconds", func(c *connector.Config) { c.Limits.Heartbeat = 1500 * time.Microsecond }, wantErrorPaths("limits.heartbeat")},
		{"subscribers", func(c *connector.Config) { c.Limits.Subscribers = -1 }, wantErrorPaths("limits.subscribers")},
		{"selector_bytes", func(c *connector.Config) { c.Limits.SelectorBytes = 0 }, wantErrorPaths("limits.selector_bytes")},
		{"subscriptions", func(c *connector.Config) { c.Limits.Subscriptions = -1 }, wantErrorPaths("limits.subscriptions")},
		{"wildcard queues", func(c *connector.Config) { c.Limits.WildcardQueues = -1 }, wantErrorPaths("limits.wildcard_queues")},
		{"transactions", func(c *connector.Config) { c.Limits.Transactions = -1 }, wantErrorPaths("limits.transactions")},
		{"no transaction frames", func(c *connector.Config) { c.Limits.TransactionFrames = 0 }, wantErrorPaths("limits.transaction_frames")},
		{"transaction frames", func(c *connector.Config) { c.Limits.TransactionFrames = 901 }, wantErrorPaths("limits.transaction_frames")},
		{"transaction bytes", func(c *connector.Config) { c.Limits.TransactionBytes = 0 }, wantErrorPaths("limits.transaction_bytes")},
		{"negative unacked", func(c *connector.Config) { c.Limits.Unacked = -1 }, wantErrorPaths("limits.unacked")},
		{"negative unacked bytes", func(c *connector.Config) { c.Limits.UnackedBytes = -1 }, wantErrorPaths("limits.unacked_bytes")},
		{"both unacked off", func(c *connector.Config) { c.Limits.Unacked, c.Limits.UnackedBytes = 0, 0 }, wantErrorPaths("limits.unacked")},
		{"replay bytes", func(c *connector.Config) { c.Limits.ReplayBytes = -2 }, wantErrorPaths("limits.replay_bytes")},
		{"rpc pending", func(c *connector.Config) { c.Limits.RPCPending = 0 }, wantErrorPaths("limits.rpc_pending")},
		{"queues", func(c *connector.Config) { c.Limits.Queues = -1 }, wantErrorPaths("limits.queues")},
		{"user_share of 0", func(c *connector.Config) { c.Limits.UserShare = 0 }, wantErrorPaths("limits.user_share")},
		{"user_share in percent", func(c *connector.Config) { c.Limits.UserShare = 90 }, wantErrorPaths("limits.user_share")},
		{"durables", func(c *connector.Config) { c.Limits.Durables = -1 }, wantErrorPaths("limits.durables")},
		{"no destination", func(c *connector.Config) { c.Limits.Destination = 0 }, wantErrorPaths("limits.destination")},
		{"destination", func(c *connector.Config) { c.Limits.Destination = 513 }, wantErrorPaths("limits.destination")},
		{"id", func(c *connector.Config) { c.Limits.ID = 0 }, wantErrorPaths("limits.id")},
		{"headers", func(c *connector.Config) { c.Limits.Headers = 0 }, wantErrorPaths("limits.headers")},
		{"header line", func(c *connector.Config) { c.Limits.HeaderLine = 0 }, wantErrorPaths("limits.header_line")},
		{"header bytes", func(c *connector.Config) { c.Limits.HeaderBytes = 0 }, wantErrorPaths("limits.header_bytes")},
		{"passcode", func(c *connector.Config) { c.Limits.Passcode = 0 }, wantErrorPaths("limits.passcode")},
		{"frame before connect", func(c *connector.Config) { c.Limits.FrameBeforeConnect = c.Limits.Passcode - 1 }, wantErrorPaths("limits.frame_before_connect")},
		{"no body", func(c *connector.Config) { c.Limits.Body = 0 }, wantErrorPaths("limits.body")},
		{"body", func(c *connector.Config) { c.Limits.Body, c.Limits.PendingBytes = 30<<20+1, 64<<20 }, wantErrorPaths("limits.body")},
		{"no pending bytes", func(c *connector.Config) { c.Limits.PendingBytes = 0 }, wantErrorPaths("limits.pending_bytes")},
		{"pending bytes", func(c *connector.Config) { c.Limits.PendingBytes = c.Limits.Body - 1 }, wantErrorPaths("limits.pending_bytes")},
		{"overflow", func(c *connector.Config) { c.Limits.OverflowBytes = -1 }, wantErrorPaths("limits.overflow_bytes")},
		{"slow consumer", func(c *connector.Config) { c.Limits.SlowConsumer = "wait" }, wantErrorPaths("limits.slow_consumer")},
		{"write stall", func(c *connector.Config) { c.Limits.WriteStall = 0 }, wantErrorPaths("limits.write_stall")},
		{"frames per second", func(c *connector.Config) { c.Limits.FramesPerSecond = -1 }, wantErrorPaths("limits.frames_per_second")},
		{"publish window", func(c *connector.Config) { c.Limits.PublishWindow = 0 }, wantErrorPaths("limits.publish_window")},
		{"memory limit", func(c *connector.Config) { c.MemoryLimit = 1 << 20 }, wantErrorPaths("memory_limit")},
		{"negative memory limit", func(c *connector.Config) { c.MemoryLimit = -1 }, wantErrorPaths("memory_limit")},
		{"rpc timeout", func(c *connector.Config) { c.RPC.Timeout = 0 }, wantErrorPaths("rpc.timeout")},
		{"rpc timeout in microseconds", func(c *connector.Config) { c.RPC.Timeout = 1500 * time.Microsecond }, wantErrorPaths("rpc.timeout")},
		{"remember", func(c *connector.Config) { c.Transactions.Remember = time.Millisecond }, wantErrorPaths("transactions.remember")},
		{"dialect", func(c *connector.Config) { c.Headers.Dialect = "artemis" }, wantErrorPaths("headers.dialect")},
		{"server comment", func(c *connector.Config) { c.Headers.ServerComment = "a\nversion" }, wantErrorPaths("headers.server_comment")},
		{"default header", func(c *connector.Config) { c.Headers.MessageDefaults = []string{"ack:1"} }, wantErrorPaths("headers.message_defaults[0]")},
		{"level", func(c *connector.Config) { c.Log.Level = "trace" }, wantErrorPaths("log.level")},
		{"format", func(c *connector.Config) { c.Log.Format = "xml" }, wantErrorPaths("log.format")},
		{"collector without a scheme", func(c *connector.Config) { c.Tracing.Endpoint = "collector:4318" }, wantErrorPaths("tracing.endpoint")},
		{"store messages", func(c *connector.Config) { c.Store.MaxMessages = -1 }, wantErrorPaths("store.max_messages")},
		{"age of backlogs", func(c *connector.Config) { c.Store.DurableMaxAge = time.Millisecond }, wantErrorPaths("store.durable_max_age")},
		{"store age", func(c *connector.Config) { c.Store.MaxAge = time.Millisecond }, wantErrorPaths("store.max_age")},
		{"store bytes", func(c *connector.Config) { c.Store.MaxBytes = 1 << 20 }, wantErrorPaths("store.max_bytes")},
	}
	return append(cases, invalidQueueCases()...)
}

func invalidQueueCases() []invalidCase {
	withQueueSetting := func(s connector.QueueSetting) func(c *connector.Config) {
		return func(c *connector.Config) { c.Queues.Settings = []connector.QueueSetting{s} }
	}
	const settingPath = "queues.settings[0]"
	return []invalidCase{
		{"ack timeout", func(c *connector.Config) { c.Queues.AckTimeout = -1 }, wantErrorPaths("queues.ack_timeout")},
		{"deliveries", func(c *connector.Config) { c.Queues.MaxDeliveries = -1 }, wantErrorPaths("queues.max_deliveries")},
		{"dead-letter queues", func(c *connector.Config) {
			c.Queues.DeadLetterQueue = "/queue/dead"
			c.Queues.Settings = []connector.QueueSetting{{Queue: "a", DeadLetterQueue: "dead.*"}, {Queue: "b", DeadLetterQueue: "dead.b"}}
		}, wantErrorPaths("queues.dead_letter_queue", settingPath+".dead_letter_queue")},
		{"targets that cannot work", func(c *connector.Config) {
			c.Queues.Settings = []connector.QueueSetting{
				{Queue: "a", DeadLetterQueue: "a"},
				{Queue: "b", DeadLetterQueue: "dead", MaxLength: 10},
				{Queue: "dlq.a*", DeadLetterQueue: "dead"},
				{Queue: "dlq.c", DeadLetterQueue: "dead", MaxLength: 10, Overflow: "drop-head", MaxAge: time.Millisecond},
				{Queue: "dlq.>", DeadLetterQueue: "dead"},
			}
		}, wantErrorPaths(settingPath+".dead_letter_queue", "queues.settings[1].dead_letter_queue", "queues.settings[2].queue", "queues.settings[4].queue")},
		{"returns", func(c *connector.Config) { c.Queues.MaxReturns = -1 }, wantErrorPaths("queues.max_returns")},
		{"delay", func(c *connector.Config) { c.Queues.RedeliveryDelay = -1 }, wantErrorPaths("queues.redelivery_delay")},
		{"largest delay", func(c *connector.Config) { c.Queues.RedeliveryDelayMax = time.Millisecond }, wantErrorPaths("queues.redelivery_delay_max")},
		{"prefetch", func(c *connector.Config) { c.Queues.Prefetch = -1 }, wantErrorPaths("queues.prefetch")},
		{"bytes", func(c *connector.Config) { c.Queues.MaxBytes = 1 << 20 }, wantErrorPaths("queues.max_bytes")},
		{"negative bytes", func(c *connector.Config) { c.Queues.MaxBytes = -1 }, wantErrorPaths("queues.max_bytes")},
		{"total bytes", func(c *connector.Config) { c.Queues.MaxTotalBytes = 1 << 20 }, wantErrorPaths("queues.max_total_bytes")},
		{"expires", func(c *connector.Config) { c.Queues.Expires = time.Millisecond }, wantErrorPaths("queues.expires")},
		{"negative expires", func(c *connector.Config) { c.Queues.Expires = -1 }, wantErrorPaths("queues.expires")},
		{"dedup window", func(c *connector.Config) { c.Queues.DedupWindow = 14 * time.Second }, wantErrorPaths("queues.dedup_window")},
		{"declare", func(c *connector.Config) {
			c.Queues.Declare = []string{"a.b", "/queue/c", "a/b", "", "/topic/a", "/queue/", "a.*", "a.b", "a\tb"}
		}, wantErrorPaths("queues.declare[2]", "queues.declare[3]", "queues.declare[4]", "queues.declare[5]", "queues.declare[6]", "queues.declare[7]", "queues.declare[8]")},
		{"auto delete", func(c *connector.Config) {
			c.Queues.AutoDelete = []string{"a.*", ">", "*.b", "a>", ">.a", "a.#", "a.**", "/queue/a", "", "a..b"}
		}, wantErrorPaths("queues.auto_delete[3]", "queues.auto_delete[4]", "queues.auto_delete[5]", "queues.auto_delete[6]", "queues.auto_delete[7]", "queues.auto_delete[8]", "queues.auto_delete[9]")},
		{"empty setting", withQueueSetting(connector.QueueSetting{}), wantErrorPaths(settingPath + ".queue")},
		{"setting for a bad queue", withQueueSetting(connector.QueueSetting{Queue: "a\tb"}), wantErrorPaths(settingPath + ".queue")},
		{"negative max priority", withQueueSetting(connector.QueueSetting{Queue: "a", MaxPriority: -1}), wantErrorPaths(settingPath + ".max_priority")},
		{"max priority", withQueueSetting(connector.QueueSetting{Queue: "a", MaxPriority: 256}), wantErrorPaths(settingPath + ".max_priority")},
		{"no dispatch window", func(c *connector.Config) { c.Queues.DispatchWindow = 0 }, wantErrorPaths("queues.dispatch_window")},
		{"dispatch window", func(c *connector.Config) { c.Queues.DispatchWindow = 100_001 }, wantErrorPaths("queues.dispatch_window")},
		{"dispatch memory", func(c *connector.Config) { c.Queues.DispatchMemory = 1<<20 - 1 }, wantErrorPaths("queues.dispatch_memory")},
		{"session patterns", func(c *connector.Config) {
			c.Queues.Sessions = []string{"*-user*", "*.*-user*", "s.>", "/queue/*-user*", "a-user**", "", "*-user*"}
		}, wantErrorPaths("queues.sessions[3]", "queues.sessions[4]", "queues.sessions[5]", "queues.sessions[6]")},
		{"session length", func(c *connector.Config) { c.Queues.SessionMaxLength = 0 }, wantErrorPaths("queues.session_max_length")},
		{"session overflow", func(c *connector.Config) { c.Queues.SessionOverflow = "drop" }, wantErrorPaths("queues.session_overflow")},
		{"session bytes", func(c *connector.Config) { c.Queues.SessionMaxBytes = 1<<20 - 1 }, wantErrorPaths("queues.session_max_bytes")},
		{"setting with all fields invalid", withQueueSetting(connector.QueueSetting{Queue: "a", AckTimeout: -1, MaxDeliveries: -1, MaxBytes: 5, MaxAge: time.Millisecond, MaxLength: -1, MaxLengthBytes: -2, Overflow: "drop", Expires: -1}), wantErrorPaths(
			settingPath+".ack_timeout", settingPath+".max_deliveries", settingPath+".max_bytes", settingPath+".max_age",
			settingPath+".max_length", settingPath+".max_length_bytes", settingPath+".overflow", settingPath+".expires",
		)},
		{"settings twice", func(c *connector.Config) {
			c.Queues.Settings = []connector.QueueSetting{{Queue: "a"}, {Queue: "b"}, {Queue: "a"}}
		}, wantErrorPaths("queues.settings[2]")},
	}
}

func allInvalidCases() []invalidCase {
	return slices.Concat(invalidListenerCases(), invalidAdminRoleCases(),
		invalidAuthCases(), invalidNATSCases(), invalidClusterCases(), invalidDestinationCases(), invalidLimitCases())
}

// useCluster makes c a valid configuration of a cluster node, and returns its cluster section.
func useCluster(c *connector.Config) *connector.Cluster {
	c.Cluster.Listen, c.Cluster.Routes = "127.0.0.1:6222", []string{"127.0.0.1:6222", "b:6222", "[::1]:6223"}
	return &c.Cluster
}

func invalidClusterCases() []invalidCase {
	return []invalidCase{
		{"routes without listen", func(c *connector.Config) { useCluster(c).Listen = "" }, wantErrorPaths("cluster.listen")},
		{"cluster port 0", func(c *connector.Config) { useCluster(c).Listen = "127.0.0.1:0" }, wantErrorPaths("cluster.listen")},
		{"cluster on the NATS port", func(c *connector.Config) { useCluster(c).Listen = "127.0.0.1:4222" }, wantErrorPaths("cluster.listen")},
		{"cluster with external NATS", func(c *connector.Config) { useCluster(c); c.NATS.URL = "nats://a" }, wantErrorPaths("cluster.listen")},
		{"no routes", func(c *connector.Config) { useCluster(c).Routes = nil }, wantErrorPaths("cluster.routes")},
		{"eight routes", func(c *connector.Config) {
			useCluster(c).Routes = []string{"a:1", "b:1", "c:1", "d:1", "e:1", "f:1", "g:1", "h:1"}
		}, wantErrorPaths("cluster.routes")},
		{"invalid routes", func(c *connector.Config) {
			useCluster(c).Routes = []string{"a:1", "A:1", "nats://u:secret@c:1", "0.0.0.0:1", "d"}
		}, wantErrorPaths("cluster.routes[1]", "cluster.routes[2]", "cluster.routes[3]", "cluster.routes[4]")},
		{"advertise", func(c *connector.Config) { useCluster(c).Advertise = ":6222" }, wantErrorPaths("cluster.advertise")},
		{"node name", func(c *connector.Config) { useCluster(c).Name = "a.b" }, wantErrorPaths("cluster.name")},
		{"public cluster without a token", func(c *connector.Config) {
			useCluster(c).Listen, c.AllowInsecure = "0.0.0.0:6222", true
		}, wantErrorPaths("cluster.token")},
		{"logins without a cluster token", func(c *connector.Config) {
			useCluster(c)
			c.Auth.Mode, c.Auth.UsersFile = "users", "f"
		}, wantErrorPaths("cluster.token")},
		{"NATS users without a cluster token", func(c *connector.Config) {
			useCluster(c)
			c.NATS.Embedded.Users = []string{"a:b"}
		}, wantErrorPaths("cluster.token")},
		{"cluster authority alone", func(c *connector.Config) { useCluster(c).TLS.CAFile = "f" }, wantErrorPaths("cluster.tls.cert_file", "cluster.tls.key_file")},
		{"cluster certificate alone", func(c *connector.Config) { useCluster(c).TLS.CertFile = "f" }, wantErrorPaths("cluster.tls.ca_file", "cluster.tls.key_file")},
		{"cluster in memory", func(c *connector.Config) { useCluster(c); c.NATS.Embedded.Durability = "memory" }, wantErrorPaths("nats.embedded.durability")},
	}
}

// invalidAdminRoleCases returns the settings that are unsafe once people can sign in to the admin listener.
func invalidAdminRoleCases() []invalidCase {
	const roles = "listeners.admin.roles"
	cases := []invalidCase{
		{"roles without logins", func(c *connector.Config) { c.Auth.Mode, c.Auth.UsersFile = "none", "" }, wantErrorPaths(roles)},
		{"invalid roles", func(c *connector.Config) {
			c.Listeners.Admin.Roles = connector.AdminRoles{Operate: []string{"*"}, Read: []string{"role:a"}, Team: []string{""}}
		}, wantErrorPaths(roles+".operate[0]", roles+".read[0]", roles+".team[0]")},
		{"roles with a Login hook", func(c *connector.Config) {
			c.Auth.Mode, c.Auth.UsersFile = "none", ""
			c.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) { return &connector.User{}, nil }
		}, wantErrorPaths(roles)},
		{"teams with an Allow hook", func(c *connector.Config) {
			c.Hooks.Allow = func(context.Context, *connector.Session, connector.Access) error { return nil }
		}, wantErrorPaths(roles + ".team")},
		{"roles without an audience", func(c *connector.Config) { c.Auth.Mode, c.Auth.JWT.JWKS = "users,jwt", "keys.json" }, wantErrorPaths("auth.jwt.audience")},
		{"passwords without TLS", func(c *connector.Config) { c.Listeners.Admin.Address = ":8161" }, wantErrorPaths("listeners.admin.address")},
	}
	for i, tc := range cases {
		cases[i].modifyConfig = func(c *connector.Config) {
			c.Auth.Mode, c.Auth.UsersFile, c.Listeners.Admin.Roles.Team = "users", "users", []string{"shop"}
			tc.modifyConfig(c)
		}
	}
	return cases
}
