package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/frame"
)

// Flags holds the command-line flags that the commands pub, sub, request and bench share.
type Flags struct {
	OutputFormat               string // "raw" or "json"; empty unless RegisterOutputFlag was called
	Timeout, HeartbeatInterval time.Duration
	// TimeoutGracePeriod is how long WithConn keeps waiting after Timeout has expired. The server may enforce the same
	// timeout on a request. The extra time lets the server's timeout error arrive before the client gives up.
	TimeoutGracePeriod time.Duration

	target  TargetFlags
	headers []string
}

// Register adds the flags to c. The default and the help text of --timeout differ between commands.
func (f *Flags) Register(c *cobra.Command, defaultTimeout time.Duration, timeoutUsage string) {
	flags := c.Flags()
	flags.SortFlags = false
	flags.StringVar(&f.target.URL, "url", "", "`URL` of the server, with the scheme tcp, tls, ws or wss\n"+
		"[$"+cli.URLEnvVar+", $"+KubeMQURLEnvVar+"] (default "+defaultURL+")")
	flags.StringVar(&f.target.VirtualHost, "host", "", "virtual host `name` for the CONNECT frame (default: /, the default host)")
	f.target.Register(c, "")
	flags.StringArrayVarP(&f.headers, "header", "H", nil, "add a header, as `name:value` (repeatable)")
	cli.DurationVar(flags, &f.Timeout, "timeout", defaultTimeout, timeoutUsage)
	cli.DurationVar(flags, &f.HeartbeatInterval, "heartbeat", 10*time.Second, "heart-beat interval; 0 disables heart-beats")
}

// RegisterOutputFlag adds --output to a command that prints messages.
func (f *Flags) RegisterOutputFlag(c *cobra.Command) {
	c.Flags().StringVar(&f.OutputFormat, "output", "raw", "output `format`: raw (the body only) or json (one object per line)")
}

// ResolveTarget validates the shared flags and returns the server to connect to. The caller first validates its own
// flags and passes any error as err. If err is not nil, ResolveTarget returns that error unchanged.
func (f *Flags) ResolveTarget(p cli.Process, err error) (Target, error) {
	switch {
	case err != nil:
	case f.OutputFormat != "" && f.OutputFormat != "raw" && f.OutputFormat != "json":
		err = fmt.Errorf("invalid --output %q: must be raw or json", f.OutputFormat)
	case f.Timeout < 0:
		err = fmt.Errorf("invalid --timeout %v: must not be negative", f.Timeout)
	case f.HeartbeatInterval < 0:
		err = fmt.Errorf("invalid --heartbeat %v: must not be negative", f.HeartbeatInterval)
	}
	if err != nil {
		return Target{}, err
	}
	return f.target.Resolve(p)
}

// reservedHeaders lists the headers that users cannot pass with -H, because the commands set them. Each value is a hint
// for the error message.
var reservedHeaders = map[string]string{
	"destination": "pass the destination as an argument", "receipt": "see --no-receipt", "ack": "use --ack", "id": "", "content-length": "",
	"transaction": "transactions are not supported", "reply-to": "",
}

// ParseHeaders parses the -H flags. It rejects reserved headers, except for those listed in allowedReservedNames.
func (f *Flags) ParseHeaders(allowedReservedNames ...string) ([]frame.Header, error) {
	headers := make([]frame.Header, 0, len(f.headers))
	for _, text := range f.headers {
		name, value, ok := strings.Cut(text, ":")
		if !ok || name == "" {
			return nil, fmt.Errorf("invalid --header %q: must be name:value", text)
		}
		if hint, isReserved := reservedHeaders[name]; isReserved && !slices.Contains(allowedReservedNames, name) {
			return nil, errors.New(strings.TrimSuffix("--header cannot set "+name+": "+hint, ": "))
		}
		if !frame.Representable(frame.V12, name, value) {
			return nil, fmt.Errorf("invalid --header %q: must not contain a NUL byte", text)
		}
		headers = append(headers, Header(name, value))
	}
	return headers, nil
}

// WithConn connects to t, calls fn and closes the connection. The whole call may take at most Timeout plus
// TimeoutGracePeriod. A Timeout of 0 means no limit.
func (f *Flags) WithConn(ctx context.Context, t Target, fn func(context.Context, *Conn) error) error {
	if f.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, f.Timeout+f.TimeoutGracePeriod, fmt.Errorf("no response within --timeout (%v)", f.Timeout))
		defer cancel()
	}
	c, err := Dial(ctx, t, f.HeartbeatInterval)
	if err != nil {
		return err
	}
	defer c.Close()
	return fn(ctx, c)
}
