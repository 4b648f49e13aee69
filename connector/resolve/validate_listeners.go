package resolve

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
)

// isDisabled reports whether an address or path is a value that disables its listener or feature.
func isDisabled(address string) bool { return address == "" || address == "off" }

// ClientCAFiles returns the client_ca_file of each enabled listener that asks STOMP or NATS clients for a certificate.
func ClientCAFiles(l config.Listeners) (files []string) {
	for _, listener := range []config.TLSListener{l.TLS, l.NATS} {
		if !isDisabled(listener.Address) && listener.ClientCAFile != "" {
			files = append(files, listener.ClientCAFile)
		}
	}
	return files
}

// requiresLogin reports whether clients must log in, with any method.
func (c ValidationInput) requiresLogin() bool {
	return c.Auth.Mode != "none" || c.HasLoginHook || len(ClientCAFiles(c.Listeners)) > 0
}

// endpoint is a parsed listen address, together with the path of the setting that it comes from.
type endpoint struct {
	path string
	host string
	port int
}

// isLoopback reports whether the endpoint is reachable only from this machine. Host names other than localhost do not
// count, because they can resolve to any address.
func (e endpoint) isLoopback() bool {
	ip := net.ParseIP(e.host)
	return e.host == "localhost" || ip != nil && ip.IsLoopback()
}

// conflictsWith reports whether the two endpoints would bind the same port on the same address.
func (e endpoint) conflictsWith(other endpoint) bool {
	if e.port != other.port || e.port == 0 {
		return false
	}
	return e.bindsAllAddresses() || other.bindsAllAddresses() || e.canonicalHost() == other.canonicalHost()
}

func (e endpoint) bindsAllAddresses() bool {
	ip := net.ParseIP(e.host)
	return e.host == "" || ip != nil && ip.IsUnspecified()
}

func (e endpoint) canonicalHost() string {
	if e.host == "localhost" {
		return "127.0.0.1"
	}
	if ip := net.ParseIP(e.host); ip != nil {
		return ip.String()
	}
	return strings.ToLower(e.host)
}

// parseEndpoint parses the address of an enabled listener. If the address is invalid, it records an error and returns
// false.
func (v *validator) parseEndpoint(path, address string) (endpoint, bool) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		v.addQuotedError(path, address, "is not a valid address", `use host:port, such as 127.0.0.1:61613 or [::1]:61613, or "off"`)
		return endpoint{}, false
	}
	portNumber, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		v.addQuotedError(path, address, "must have a port from 0 to 65535", "0 selects a free port")
		return endpoint{}, false
	}
	if name, _, _ := strings.Cut(host, "%"); net.ParseIP(name) == nil && !isHostName(host) {
		v.addQuotedError(path, address, "has an invalid host name or IP address", "")
		return endpoint{}, false
	}
	return endpoint{path, host, int(portNumber)}, true
}

// isHostName reports whether s contains only characters of a DNS name. It accepts the empty string, which means all
// addresses.
func isHostName(s string) bool {
	const hostNameChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._"
	return strings.Trim(s, hostNameChars) == ""
}

// checkListeners checks the listeners section. It also checks the cluster and the client port of the embedded NATS
// server, whose ports must not conflict with a listener.
func (v *validator) checkListeners(c ValidationInput) {
	l := c.Listeners
	listeners := []struct {
		name, address string
		proxyNetworks []string
		hasOwnLogin   bool
	}{
		{"tcp", l.TCP.Address, l.TCP.ProxyProtocol, false},
		{"tls", l.TLS.Address, l.TLS.ProxyProtocol, l.TLS.ClientCAFile != ""},
		{"ws", l.WS.Address, l.WS.ProxyProtocol, false},
		{"wss", l.WSS.Address, l.WSS.ProxyProtocol, false},
		{"nats", l.NATS.Address, l.NATS.ProxyProtocol, l.NATS.ClientCAFile != ""},
		{"admin", l.Admin.Address, l.Admin.ProxyProtocol, true},
	}
	var endpoints []endpoint
	for _, listener := range listeners {
		checkList(v, "listeners."+listener.name+".proxy_protocol", listener.proxyNetworks, stringAsKey, func(entryPath, network string) {
			if _, err := netip.ParsePrefix(network); err != nil {
				v.addQuotedError(entryPath, network, "is not a valid network", "use CIDR notation, such as 10.0.0.0/8, or 192.0.2.7/32 for a single address")
			}
		})
		path := "listeners." + listener.name + ".address"
		if isDisabled(listener.address) {
			continue
		}
		e, ok := v.parseEndpoint(path, listener.address)
		if !ok {
			continue
		}
		switch {
		case c.Auth.Mode != "none" || c.HasLoginHook:
		case c.requiresLogin() && !listener.hasOwnLogin:
			v.addQuotedError(path, listener.address, "does not ask for a client certificate, which is the only login",
				`set it to "off", or set auth.mode; listeners.tls and listeners.nats can have a client_ca_file`)
		case !c.requiresLogin() && !c.AllowInsecure && !e.isLoopback():
			v.addQuotedError(path, listener.address, "is reachable from other machines, but authentication is disabled",
				"set auth.mode, use a loopback address such as 127.0.0.1:"+strconv.Itoa(e.port)+", or set allow_insecure: true")
		}
		endpoints = append(endpoints, e)
	}
	if e, ok := v.checkEmbeddedListen(c); ok {
		endpoints = append(endpoints, e)
	}
	if e, ok := v.checkCluster(c); ok {
		endpoints = append(endpoints, e)
	}
	for i, e := range endpoints {
		for _, earlierEndpoint := range endpoints[:i] {
			if e.conflictsWith(earlierEndpoint) {
				v.addError(e.path, strconv.Itoa(e.port), "is also the port of "+earlierEndpoint.path, "use different ports")
				break
			}
		}
	}
	v.checkTLSFiles("listeners.tls", !isDisabled(l.TLS.Address), l.TLS.CertFile, l.TLS.KeyFile)
	v.checkTLSFiles("listeners.admin", l.Admin.ClientCAFile != "", l.Admin.CertFile, l.Admin.KeyFile)
	if err := auth.CheckOperators(l.Admin.Tokens); err != nil {
		v.addError("listeners.admin.tokens", "", err.Error(), "use name:bcrypt-hash:role, where the role is read or operate")
	}
	v.checkAdminLogins(c)
	v.checkTLSFiles("listeners.wss", !isDisabled(l.WSS.Address), l.WSS.CertFile, l.WSS.KeyFile)
	v.checkWebSocketSettings(l.WS, !isDisabled(l.WS.Address) || !isDisabled(l.WSS.Address))
	v.checkNATSListener(l)
}

func (v *validator) checkNATSListener(l config.Listeners) {
	v.checkTLSFiles("listeners.nats", l.NATS.ClientCAFile != "", l.NATS.CertFile, l.NATS.KeyFile)
	paths := slices.Concat(l.WS.Paths, []string{l.WS.SockJS})
	if !isDisabled(l.NATS.Address) && slices.Contains(paths, config.NATSWebSocketPath) {
		v.addQuotedError("listeners.nats.address", l.NATS.Address, "needs the WebSocket path "+config.NATSWebSocketPath+", which STOMP uses",
			"choose another path in listeners.ws")
	}
}

// checkTLSFiles checks that the certificate and key files are either both set or both empty. If required is true, both
// must be set.
func (v *validator) checkTLSFiles(path string, required bool, cert, key string) {
	if required || key != "" {
		v.checkRequired(path+".cert_file", cert, "use the path of a PEM file with the certificate")
	}
	if required || cert != "" {
		v.checkRequired(path+".key_file", key, "use the path of a PEM file with the private key")
	}
}

func (v *validator) checkURLPath(path, urlPath string) {
	if !strings.HasPrefix(urlPath, "/") || strings.ContainsFunc(urlPath, func(r rune) bool {
		return r <= ' ' || r >= 0x7f || strings.ContainsRune(`?#{}"\`, r)
	}) {
		v.addQuotedError(path, urlPath, "is not a valid URL path", "start with / and do not use a query, spaces or braces")
	}
}

// minWebSocketFrameSize is the smallest valid max_frame. Smaller frames would have too much overhead.
const minWebSocketFrameSize = 128

func (v *validator) checkWebSocketSettings(l config.WSListener, hasListener bool) {
	const path = "listeners.ws"
	if hasListener && len(l.Paths) == 0 {
		v.addError(path+".paths", "", "must not be empty", "list at least one path, such as /stomp")
	}
	checkList(v, path+".paths", l.Paths, stringAsKey, v.checkURLPath)
	switch sockJSPath := path + ".sockjs"; {
	case isDisabled(l.SockJS):
	case strings.HasSuffix(l.SockJS, "/"):
		v.addQuotedError(sockJSPath, l.SockJS, "must not end with a slash", `use a path such as /sockjs, or "off"`)
	case slices.Contains(l.Paths, l.SockJS+"/"):
		v.addQuotedError(sockJSPath, l.SockJS, "overlaps with an entry in "+path+".paths", `choose another path, or "off"`)
	default:
		v.checkURLPath(sockJSPath, l.SockJS)
	}
	if l.MaxFrame != 0 {
		checkMin(v, path+".max_frame", l.MaxFrame, minWebSocketFrameSize, "0 means no limit")
	}
	checkList(v, path+".origins", l.Origins, stringAsKey, func(entryPath, origin string) {
		u, err := url.Parse(origin)
		if origin != "*" && (err != nil || u.Scheme == "" || u.Host == "" || u.Path != "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil) {
			v.addQuotedError(entryPath, origin, "is not a valid origin", "use scheme://host, scheme://host:port, or * for any origin")
		}
	})
}
