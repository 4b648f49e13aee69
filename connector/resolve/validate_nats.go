package resolve

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

func (v *validator) checkNATS(c ValidationInput) {
	n := c.NATS
	urlHasCredentials := v.checkIsNoPlaceholder("nats.url", n.URL) && v.checkNATSURLs(n.URL)
	if strings.ContainsFunc(n.Context, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		v.addQuotedError("nats.context", n.Context, "is not a valid context name", "list the contexts with 'nats context ls'")
	}
	v.checkNATSCredentials(n, urlHasCredentials)
	if n.Token == exampleToken && c.requiresLogin() {
		v.addError("nats.token", "", "is the public example token, with which anyone could bypass the login",
			`give NATS and natstomp a random token, for example from "openssl rand -hex 32"`)
	}
	if n.TLS.CertFile != "" || n.TLS.KeyFile != "" {
		v.checkTLSFiles("nats.tls", true, n.TLS.CertFile, n.TLS.KeyFile)
	}
	if strings.ContainsFunc(n.Domain, func(r rune) bool { return r <= ' ' || r == 0x7f || strings.ContainsRune(".*>", r) }) {
		v.addQuotedError("nats.domain", n.Domain, "is not a valid JetStream domain", "do not use dots, spaces or wildcards")
	}
	v.checkOneOf("nats.replicas", n.Replicas, "auto", "1", "3", "5")
	checkMin(v, "nats.publish_timeout", n.PublishTimeout, time.Millisecond, "")
	v.checkEmbeddedNATS(n)
}

// checkNATSURLs checks a comma-separated list of NATS URLs. It reports whether any of them contains credentials.
func (v *validator) checkNATSURLs(urlList string) (hasCredentials bool) {
	if urlList == "" {
		return false
	}
	webSocketCount, urls := 0, strings.Split(urlList, ",")
	for _, rawURL := range urls {
		rawURL = strings.TrimSpace(rawURL)
		if !strings.Contains(rawURL, "://") {
			rawURL = "nats://" + rawURL
		}
		u, err := url.Parse(rawURL)
		if err != nil {
			// The URL may contain a password, so report neither the URL nor the parse error, which quotes it.
			v.addError("nats.url", "", "must be a URL or a comma-separated list of URLs", "example: nats://host:4222")
			return hasCredentials
		}
		hasCredentials = hasCredentials || u.User != nil
		switch u.Scheme {
		case "nats", "tls":
		case "ws", "wss":
			webSocketCount++
		default:
			v.addQuotedError("nats.url", u.Redacted(), "has the unknown scheme "+strconv.Quote(u.Scheme), "use nats, tls, ws or wss")
		}
		if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Hostname() == "" || u.Port() != "" && (err != nil || port == 0) {
			v.addQuotedError("nats.url", u.Redacted(), "has a missing host or an invalid port", "example: nats://host:4222")
		}
	}
	if webSocketCount > 0 && webSocketCount < len(urls) {
		v.addError("nats.url", "", "mixes WebSocket URLs with other URLs", "use only ws and wss, or only nats and tls")
	}
	return hasCredentials
}

// checkNATSCredentials checks that at most one login method is configured, and that credentials and TLS are set only
// for an external NATS server.
func (v *validator) checkNATSCredentials(n config.NATS, urlHasCredentials bool) {
	loginMethods := []struct {
		path  string
		isSet bool
	}{
		{"nats.url", urlHasCredentials},
		{"nats.creds", n.Creds != ""},
		{"nats.nkey", n.NKey != ""},
		{"nats.user", n.User != ""},
		{"nats.token", n.Token != ""},
	}
	firstLoginMethodPath := ""
	for _, method := range loginMethods {
		switch {
		case !method.isSet:
		case !n.External():
			v.addError(method.path, "", "has no effect with the embedded NATS server", "set nats.url or nats.context, or remove this setting")
		case firstLoginMethodPath != "":
			v.addError(method.path, "", "conflicts with the credentials in "+firstLoginMethodPath, "use only one authentication method")
		default:
			firstLoginMethodPath = method.path
		}
	}
	if n.Password != "" && n.User == "" {
		v.addError("nats.password", "", "requires nats.user", "set nats.user, or remove this setting")
	}
	if !n.External() && (n.TLS != config.NATSTLS{}) {
		v.addError("nats.tls", "", "has no effect with the embedded NATS server", "set nats.url or nats.context, or remove this setting")
	}
}

func (v *validator) checkEmbeddedNATS(n config.NATS) {
	e := n.Embedded
	if !n.External() {
		v.checkRequired("nats.embedded.store_dir", e.StoreDir, "use the path of the data directory")
	}
	if strings.HasPrefix(e.StoreDir, "~") {
		v.addQuotedError("nats.embedded.store_dir", e.StoreDir, "starts with ~, which only a shell expands",
			"write the full path; for a directory that is named so, write ./"+e.StoreDir)
	}
	v.checkOneOf("nats.embedded.durability", e.Durability, config.DurabilityFsync, config.DurabilityOS, config.DurabilityMemory)
	userNameOf := func(nameAndPassword string) string {
		name, _, _ := strings.Cut(nameAndPassword, ":")
		return name
	}
	checkList(v, "nats.embedded.users", e.Users, userNameOf, func(path, nameAndPassword string) {
		name, password, _ := strings.Cut(nameAndPassword, ":")
		// Do not quote an invalid entry in the error message, because it may contain a password.
		if name == "" || password == "" || strings.ContainsAny(name, " \t\r\n") {
			v.addError(path, "", "must have the form name:password", "")
		}
	})
}

// checkEmbeddedListen checks nats.embedded.listen. It returns the endpoint and true if the embedded NATS server will
// listen on it.
func (v *validator) checkEmbeddedListen(c ValidationInput) (endpoint, bool) {
	const path = "nats.embedded.listen"
	n := c.NATS
	if isDisabled(n.Embedded.Listen) {
		return endpoint{}, false
	}
	e, ok := v.parseEndpoint(path, n.Embedded.Listen)
	if !ok || n.External() {
		return endpoint{}, false
	}
	mayRequireLogin := len(n.Embedded.Users) > 0 || n.Embedded.ConfigFile != ""
	switch {
	case mayRequireLogin:
	case c.requiresLogin():
		v.addQuotedError(path, n.Embedded.Listen, "would let NATS clients bypass the login of STOMP clients",
			"remove it and use listeners.nats, which applies the logins and the policy; "+
				"for fully trusted services, set nats.embedded.users or nats.embedded.config_file")
	case !c.AllowInsecure && !e.isLoopback():
		v.addQuotedError(path, n.Embedded.Listen, "is reachable from other machines, but NATS clients need no credentials",
			"set nats.embedded.users or nats.embedded.config_file, use a loopback address, or set allow_insecure: true")
	}
	return e, true
}
