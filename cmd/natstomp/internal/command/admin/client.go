package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// requestTimeout limits each request to the admin API.
	requestTimeout = 10 * time.Second
	// readinessPath is the path of the readiness probe, which needs no token.
	readinessPath = "/readyz"
	// maxResponseSize limits a response of the admin API, in bytes. A list of several hundred thousand connections
	// fits.
	maxResponseSize = 256 << 20
)

// Client calls the admin API of a running node. It takes the address from --admin-url, or else from the serve command's
// configuration. That configuration need not be valid. If the user gives no credentials, Client uses the token file of
// a node on this machine.
type Client struct {
	cli.Process
	command      *cobra.Command
	configSource *settings.Source
	printJSON    bool // print the JSON response instead of a table

	url, tokenFile     string
	user, passwordFile string
	tls                cli.TLSFlags

	baseURL       *url.URL // the URL of the admin API; set by the init method
	tlsServerName string   // the name to verify in the server's certificate; if empty, the URL's host
	secret        string   // the password of the user if there is one, or else the token
	httpClient    *http.Client
}

// NewClient adds the flags for reaching the admin API to c, and returns a client that uses them.
func NewClient(c *cobra.Command, p cli.Process, source *settings.Source) *Client {
	api := &Client{Process: p, command: c, configSource: source}
	flags := c.Flags()
	flags.StringVar(&api.url, "admin-url", "", "`URL` of the admin listener (default: from the configuration) [$NATSTOMP_ADMIN_URL]")
	flags.StringVar(&api.tokenFile, "admin-token-file", "", "`file` with an admin token or a JWT [$NATSTOMP_ADMIN_TOKEN, $NATSTOMP_ADMIN_TOKEN_FILE]")
	flags.StringVar(&api.user, "admin-user", "", "user `name` to sign in with, instead of a token [$NATSTOMP_ADMIN_USER]")
	flags.StringVar(&api.passwordFile, "admin-password-file", "", "`file` with the user's password [$NATSTOMP_ADMIN_PASSWORD, $NATSTOMP_ADMIN_PASSWORD_FILE]")
	api.tls.Register(c)
	return api
}

// withClient adds the configuration and admin API flags to c and makes it call run with a Client. It returns c.
func withClient(c *cobra.Command, p cli.Process, run func(api *Client, args []string) error) *cobra.Command {
	api := NewClient(c, p, settings.AddFlags(c, p))
	api.configSource.HideFlagsExcept("listeners.admin.address")
	c.RunE = func(_ *cobra.Command, args []string) error { return run(api, args) }
	return c
}

// withTableOutput is like withClient, but also adds --output, which selects between a table and the JSON response.
func withTableOutput(c *cobra.Command, p cli.Process, run func(api *Client, args []string) error) *cobra.Command {
	var outputFormat string
	c.Flags().StringVar(&outputFormat, "output", "table", "output `format`: table or json")
	return withClient(c, p, func(api *Client, args []string) error {
		if outputFormat != "table" && outputFormat != "json" {
			return cli.NewUsageError(c, fmt.Errorf("invalid --output %q: must be table or json", outputFormat))
		}
		api.printJSON = outputFormat == "json"
		return run(api, args)
	})
}

// getAndMaybePrintJSON sends a GET request and decodes the response into v. With --output json, it also prints the
// response and reports printed = true. The caller must then not print a table.
func (c *Client) getAndMaybePrintJSON(path string, v any) (printed bool, err error) {
	responseBody, err := c.do(http.MethodGet, path, v)
	if err != nil || !c.printJSON {
		return false, err
	}
	_, err = c.Stdout.Write(responseBody)
	return true, err
}

// init sets up the client's URL, TLS configuration and credentials. After one successful call, others do nothing.
func (c *Client) init() error {
	if c.httpClient != nil {
		return nil
	}
	rawURL, err := cmp.Or(c.url, c.Getenv("NATSTOMP_ADMIN_URL")), error(nil)
	if rawURL == "" {
		rawURL, err = c.urlFromConfig()
	}
	if err != nil {
		return err
	}
	if c.baseURL, err = url.Parse(rawURL); err != nil || c.baseURL.Host == "" || c.baseURL.Scheme != "http" && c.baseURL.Scheme != "https" {
		return cli.NewUsageError(c.command, fmt.Errorf("invalid admin URL %q (example: http://127.0.0.1:8161)", rawURL))
	}
	tlsConfig, err := c.tls.ClientConfig(cmp.Or(c.tlsServerName, c.baseURL.Hostname()))
	if err != nil {
		return err
	}
	if err := c.readCredentials(); err != nil {
		return err
	}
	c.httpClient = &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig}}
	return nil
}

// readCredentials sets c.user and c.secret. A flag takes precedence over the environment, and a user over a token.
func (c *Client) readCredentials() (err error) {
	file, variable := c.tokenFile, "NATSTOMP_ADMIN_TOKEN"
	if c.tokenFile == "" {
		c.user = cmp.Or(c.user, c.Getenv("NATSTOMP_ADMIN_USER"))
	}
	if c.user != "" {
		file, variable = c.passwordFile, "NATSTOMP_ADMIN_PASSWORD"
	}
	if file = cmp.Or(file, c.Getenv(variable+"_FILE")); file != "" {
		c.secret, err = cli.ReadSecret(file)
	} else {
		c.secret = c.Getenv(variable)
	}
	if err == nil && (c.user != "" && c.secret == "" || c.user == "" && c.passwordFile != "") {
		err = cli.NewUsageError(c.command, errors.New("signing in needs both --admin-user and --admin-password-file, or their environment variables"))
	}
	return err
}

// urlFromConfig returns the URL of the admin listener in the configuration.
//
// If that listener uses TLS and --tls-ca is not given, the client is set up to trust the listener's own certificate
// file. The host name in that certificate does not have to match the URL.
func (c *Client) urlFromConfig() (string, error) {
	config, err := c.configSource.Lookup("listeners.admin.address")
	if err != nil {
		return "", err
	}
	listener := config.Listeners.Admin
	if _, port, err := net.SplitHostPort(listener.Address); err != nil || port == "0" {
		return "", fmt.Errorf("cannot connect to listeners.admin.address %q; set --admin-url to the URL of the admin listener", listener.Address)
	}
	address := cli.DialAddress(listener.Address)
	if listener.CertFile == "" {
		return "http://" + address, nil
	}
	if c.tls.CAFile == "" {
		c.trustCertificate(listener.CertFile)
	}
	return "https://" + address, nil
}

// trustCertificate makes the client trust the first certificate in a PEM file. If the user cannot read the file, the
// client trusts the system's certificate authorities.
func (c *Client) trustCertificate(file string) {
	text, _ := textfile.ReadPEM(file) // An unreadable file has no PEM blocks.
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			c.tls.CAFile = file
			if len(certificate.DNSNames) > 0 {
				c.tlsServerName = certificate.DNSNames[0]
			}
			return
		}
	}
}

// do sends a request, decodes the JSON response into v unless v is nil, and returns the response body. For a status
// other than 200 it returns the server's error message.
func (c *Client) do(method, path string, v any) ([]byte, error) {
	return c.doWithBody(method, path, nil, v)
}

// doJSON is like do, but sends body as JSON.
func (c *Client) doJSON(method, path string, body, v any) error {
	data, err := json.Marshal(body)
	if err == nil {
		_, err = c.doWithBody(method, path, bytes.NewReader(data), v)
	}
	return err
}

// doWithBody is like do, but also sends a JSON body, which may be nil.
func (c *Client) doWithBody(method, path string, body io.Reader, v any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.command.Context(), requestTimeout)
	defer cancel()
	response, err := c.send(ctx, method, path, "application/json", body)
	if err != nil {
		return nil, err
	}
	return c.readResponse(response, v)
}

// send sends a request without a timeout of its own. contentType describes body, which may be nil. The caller must
// close the body of the response, for example with readResponse.
func (c *Client) send(ctx context.Context, method, path, contentType string, body io.Reader) (*http.Response, error) {
	if err := c.init(); err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.baseURL.String(), "/")+path, body)
	if err != nil {
		return nil, err
	}
	if body != nil {
		request.Header.Set("Content-Type", contentType)
	}
	switch {
	case c.user != "":
		request.SetBasicAuth(c.user, c.secret)
	case c.secret != "":
		request.Header.Set("Authorization", "Bearer "+c.secret)
	case path != readinessPath:
		auth.AddAdminToken(request, c.httpClient.Transport, auth.AdminTokenDirs(c.Getenv))
	}
	response, err := c.httpClient.Do(request)
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("connection to %s refused; check that natstomp is running, or set --admin-url", c.baseURL.Host)
	}
	if err != nil {
		return nil, fmt.Errorf("calling the admin API: %w", err)
	}
	return response, nil
}

// readResponse reads and closes the body of a response. See do for its results.
func (c *Client) readResponse(response *http.Response, v any) ([]byte, error) {
	defer response.Body.Close() //nolint:errcheck // Closing a response body cannot lose data.
	responseBody, err := io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	if err != nil {
		return nil, fmt.Errorf("calling the admin API: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		var errorBody struct{ Error string }
		if json.Unmarshal(responseBody, &errorBody) != nil {
			errorBody.Error = strings.TrimSpace(string(responseBody))
		}
		return nil, &responseError{response.StatusCode, errorBody.Error}
	}
	if v == nil {
		return responseBody, nil
	}
	if err := json.Unmarshal(responseBody, v); err != nil {
		return nil, fmt.Errorf("invalid response from %s: %w", c.baseURL.Host, err)
	}
	return responseBody, nil
}

// responseError is the error message of a response with a status other than 200.
type responseError struct {
	status int
	text   string
}

func (e *responseError) Error() string { return e.text }

// warnUnresponsiveNodes prints a warning about the nodes that did not respond to a cluster-wide request.
func (c *Client) warnUnresponsiveNodes(nodes []string) {
	c.warnIncomplete("these nodes did not respond", nodes)
}

// warnIncomplete prints a warning that the output lacks the data of the named objects. It prints nothing if there are
// no names.
func (c *Client) warnIncomplete(reason string, names []string) {
	if len(names) > 0 {
		// The write error is ignored, because there is no place besides stderr to report it.
		_ = cli.WriteWithTimeout(c.Stderr, "warning: the output is incomplete, because "+reason+": "+strings.Join(names, ", ")+"\n")
	}
}

// addHostFlag adds --host to a command that lists things. Its value is that of the query parameter "host".
func addHostFlag(c *cobra.Command) *string {
	return c.Flags().String("host", "", "show only the virtual host with this `name`; / is the default host")
}

// exactlyOneArg returns a validator that requires exactly one argument. The error names the argument and includes the
// hint.
func exactlyOneArg(argName, hint string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			return nil
		}
		return cli.NewUsageError(c, fmt.Errorf("expected one %s, got %d (%s)", argName, len(args), hint))
	}
}

// formatAge returns the time from start to now, rounded to seconds.
func formatAge(start, now time.Time) string {
	return max(now.Sub(start), 0).Round(time.Second).String()
}

// formatSize formats a number of bytes with a binary unit, such as "1.5 MiB".
func formatSize[T int | int64 | uint64](byteCount T) string {
	if byteCount < 1024 {
		return fmt.Sprintf("%d B", byteCount)
	}
	size, unitIndex := float64(byteCount)/1024, 0
	for ; size >= 1024; unitIndex++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unitIndex])
}
