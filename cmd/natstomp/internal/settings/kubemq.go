package settings

import (
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/connector"
)

const kubeMQPrefix = "CONNECTORS_STOMP_"

// kubeMQAlias says what a variable of KubeMQ's STOMP connector means here.
type kubeMQAlias struct {
	path         string                                     // The key that it sets; empty if it has no counterpart.
	convert      func(l *loader, text string) (any, error)  // Errors are to be read after the text.
	checkIgnored func(l *loader) (reason string, none bool) // May say that there is nothing to set.
	ignoreReason string                                     // Why there is no counterpart.
}

// kubeMQAliases are the eleven variables of KubeMQ's STOMP connector, without their prefix.
func kubeMQAliases() map[string]kubeMQAlias {
	return map[string]kubeMQAlias{
		"ENABLE":                    {ignoreReason: "natstomp serves STOMP as long as it runs"},
		"PORT":                      {path: "listeners.tcp.address", convert: portConverter("listeners.tcp.address")},
		"TLS_PORT":                  {path: "listeners.tls.address", convert: portConverter("listeners.tls.address"), checkIgnored: ignoreWithoutTLSListener},
		"DEFAULT_PATTERN":           {path: "destinations.default_pattern", convert: convertString},
		"SUB_BUFF_SIZE":             {ignoreReason: "what waits for a client is bounded in octets, by limits.pending_bytes"},
		"MAX_CONNECTIONS":           {path: "limits.connections", convert: convertInt},
		"MAX_BODY_SIZE":             {path: "limits.body", convert: convertSize},
		"HEARTBEAT_MS":              {path: "limits.heartbeat", convert: durationConverter(time.Millisecond)},
		"QUEUE_ACK_TIMEOUT_SECONDS": {path: "queues.ack_timeout", convert: durationConverter(time.Second)},
		"RPC_TIMEOUT_SECONDS":       {path: "rpc.timeout", convert: durationConverter(time.Second)},
		"RPC_MAX_PENDING":           {path: "limits.rpc_pending", convert: convertInt},
	}
}

// loadKubeMQ merges the variables of KubeMQ's STOMP connector, each with a warning.
func (l *loader) loadKubeMQ() {
	known := kubeMQAliases()
	l.loadVariables(kubeMQPrefix, func(name, text string) (string, any) {
		if text == "" {
			return "", nil // A template that was not filled in.
		}
		a, ok := known[name[len(kubeMQPrefix):]]
		if !ok {
			l.warn("%s is not known and has no effect", name)
			return "", nil
		}
		if a.checkIgnored != nil {
			if reason, none := a.checkIgnored(l); none {
				a = kubeMQAlias{ignoreReason: reason}
			}
		}
		if a.path == "" {
			l.warn("%s has no effect: %s", name, a.ignoreReason)
			return "", nil
		}
		value, err := a.convert(l, text)
		if err != nil {
			l.addError(source{kind: fromEnv, name: name}, a.path, quoteValue(text, false), err.Error(), "")
			return "", nil
		}
		l.warn("%s is a variable of KubeMQ and is taken as %s: %v; better set %s",
			name, a.path, value, key{path: a.path}.envName())
		return a.path, value
	})
}

func convertString(_ *loader, text string) (any, error) { return text, nil }

func convertInt(_ *loader, text string) (any, error) { return parseInt(text) }

func convertSize(_ *loader, text string) (any, error) {
	n, err := parseInt(text)
	return connector.Size(n), err
}

func durationConverter(unit time.Duration) func(*loader, string) (any, error) {
	return func(_ *loader, text string) (any, error) {
		n, err := parseInt(text)
		if err != nil {
			return nil, err
		}
		if d := time.Duration(n) * unit; d/unit == time.Duration(n) {
			return d, nil
		}
		return nil, errors.New("is a longer time than fits")
	}
}

// portConverter puts a port in the place of that of the address so far: KubeMQ always listens on all addresses, natstomp does
// so only when it is told to.
func portConverter(path string) func(*loader, string) (any, error) {
	return func(l *loader, text string) (any, error) {
		if port, err := strconv.ParseUint(text, 10, 16); err != nil || port == 0 {
			return nil, errors.New("is no port from 1 to 65535")
		}
		host, _, err := net.SplitHostPort(l.currentString(path))
		if err != nil {
			host = "127.0.0.1"
		}
		return net.JoinHostPort(host, text), nil
	}
}

// ignoreWithoutTLSListener says that a TLS port alone makes no TLS listener, as in KubeMQ.
func ignoreWithoutTLSListener(l *loader) (string, bool) {
	address := l.currentString("listeners.tls.address")
	return "a TLS listener needs listeners.tls.address, cert_file and key_file", address == "" || address == "off"
}
