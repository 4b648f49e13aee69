package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
)

const (
	// requestTimeout bounds a request to the admin listener.
	requestTimeout = 10 * time.Second
	// maxResponseSize bounds its answer: some hundred thousand connections.
	maxResponseSize = 256 << 20
)

// Client asks the admin listener of a running server, which it finds by the settings that serve uses, or by --admin-url.
type Client struct {
	cli.Process
	command   *cobra.Command
	source    *settings.Source
	printJSON bool // What the server answers is printed.

	url, tokenFile string
	tls            cli.TLSFlags

	baseURL    *url.URL // once it is known
	certName   string   // what the certificate is for; empty: what the URL says
	token      string
	httpClient *http.Client
}

// NewClient gives c the flags by which a running server is found.
func NewClient(c *cobra.Command, p cli.Process, source *settings.Source) *Client {
	a := &Client{Process: p, command: c, source: source}
	flags := c.Flags()
	flags.StringVar(&a.url, "admin-url", "", "`URL` of the admin listener, if it is not the one of the configuration [$NATSTOMP_ADMIN_URL]")
	flags.StringVar(&a.tokenFile, "admin-token-file", "", "`file` with a token of listeners.admin.tokens [$NATSTOMP_ADMIN_TOKEN, $NATSTOMP_ADMIN_TOKEN_FILE]")
	a.tls.Register(c)
	return a
}

// withClient makes c a command that asks a running server, in run.
func withClient(c *cobra.Command, p cli.Process, run func(a *Client, args []string) error) *cobra.Command {
	a := NewClient(c, p, settings.AddFlags(c, p))
	a.source.HideFlagsExcept("listeners.admin.address")
	c.RunE = func(_ *cobra.Command, args []string) error { return run(a, args) }
	return c
}

// withTableOutput is withClient for a command that prints a table, or with --output json what the server answers.
func withTableOutput(c *cobra.Command, p cli.Process, run func(a *Client, args []string) error) *cobra.Command {
	var output string
	c.Flags().StringVar(&output, "output", "table", "how to print it: `table` or json")
	return withClient(c, p, func(a *Client, args []string) error {
		if output != "table" && output != "json" {
			return cli.NewUsageError(c, fmt.Errorf("--output %q is neither table nor json", output))
		}
		a.printJSON = output == "json"
		return run(a, args)
	})
}

// getOrPrint asks for something and puts the answer into v; with --output json it prints that, and done is true.
func (a *Client) getOrPrint(path string, v any) (done bool, err error) {
	text, err := a.do(http.MethodGet, path, v)
	if err != nil || !a.printJSON {
		return false, err
	}
	_, err = a.Stdout.Write(text)
	return true, err
}

// init reads where the server is, and who asks.
func (a *Client) init() error {
	if a.httpClient != nil {
		return nil
	}
	text, err := cmp.Or(a.url, a.Getenv("NATSTOMP_ADMIN_URL")), error(nil)
	if text == "" {
		text, err = a.urlFromConfig()
	}
	if err != nil {
		return err
	}
	if a.baseURL, err = url.Parse(text); err != nil || a.baseURL.Host == "" || a.baseURL.Scheme != "http" && a.baseURL.Scheme != "https" {
		return cli.NewUsageError(a.command, fmt.Errorf("%q is no URL of an admin listener: write for instance http://127.0.0.1:8161", text))
	}
	tlsConfig, err := a.tls.ClientConfig(cmp.Or(a.certName, a.baseURL.Hostname()))
	if err != nil {
		return err
	}
	if file := cmp.Or(a.tokenFile, a.Getenv("NATSTOMP_ADMIN_TOKEN_FILE")); file != "" {
		if a.token, err = cli.ReadSecret(file); err != nil {
			return err
		}
	} else {
		a.token = a.Getenv("NATSTOMP_ADMIN_TOKEN")
	}
	a.httpClient = &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig}}
	return nil
}

// urlFromConfig is the URL of the listener that the configuration has. Its certificate is trusted where nothing else is said,
// whatever address it is for.
func (a *Client) urlFromConfig() (string, error) {
	config, err := a.source.Config()
	if err != nil {
		return "", err
	}
	l := config.Listeners.Admin
	address, err := dialAddress(l.Address)
	if err != nil || l.CertFile == "" {
		return "http://" + address, err
	}
	if a.tls.CAFile == "" {
		a.tls.CAFile = l.CertFile
		if pair, err := tls.LoadX509KeyPair(l.CertFile, l.KeyFile); err == nil && len(pair.Leaf.DNSNames) > 0 {
			a.certName = pair.Leaf.DNSNames[0]
		}
	}
	return "https://" + address, nil
}

// do sends a request and puts the answer, which it returns too, into v.
func (a *Client) do(method, path string, v any) ([]byte, error) {
	if err := a.init(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(a.command.Context(), requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(a.baseURL.String(), "/")+path, nil)
	if err != nil {
		return nil, err
	}
	if a.token != "" {
		request.Header.Set("Authorization", "Bearer "+a.token)
	}
	response, err := a.httpClient.Do(request)
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("nothing listens at %s; --listeners-admin-address names the admin listener of the one that runs", a.baseURL.Host)
	}
	if err != nil {
		return nil, fmt.Errorf("asking the running server: %w", err)
	}
	defer response.Body.Close() //nolint:errcheck // It was read.
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	if err != nil {
		return nil, fmt.Errorf("asking the running server: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		var fault struct{ Error string }
		if json.Unmarshal(text, &fault) != nil {
			fault.Error = strings.TrimSpace(string(text))
		}
		return nil, errors.New(fault.Error)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return nil, fmt.Errorf("the answer of the server at %s cannot be read: %w", a.baseURL.Host, err)
	}
	return text, nil
}

// dialAddress is the address under which this machine reaches a listener.
func dialAddress(listen string) (string, error) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil || port == "0" {
		return "", fmt.Errorf("listeners.admin.address %q is no address that can be asked: give the one of the running server", listen)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}

// warnSilentNodes tells which nodes did not answer.
func (a *Client) warnSilentNodes(nodes []string) {
	if len(nodes) > 0 {
		_ = cli.WriteWithTimeout(a.Stderr, "no answer of "+strings.Join(nodes, ", ")+": what is there is missing here\n") // There is nobody else to tell.
	}
}

// exactlyOneArg wants one argument; hint says where to find it.
func exactlyOneArg(what, hint string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			return nil
		}
		return cli.NewUsageError(c, fmt.Errorf("one %s is wanted, there are %d: %s", what, len(args), hint))
	}
}

// sanitize is a text that a client chose, for a terminal.
func sanitize(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
}

// formatAge is how long ago something was.
func formatAge(at, now time.Time) string { return max(now.Sub(at), 0).Round(time.Second).String() }

// formatSize writes octets for people.
func formatSize(octets uint64) string {
	if octets < 1024 {
		return fmt.Sprintf("%d B", octets)
	}
	size, unit := float64(octets)/1024, 0
	for ; size >= 1024; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unit])
}
