package client

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// TargetFlags holds the command-line flags that describe one server and the login to it.
type TargetFlags struct {
	URL, VirtualHost string // The command registers these two flags itself.

	login, passcodeFile, tokenFile string
	tls                            cli.TLSFlags
	skipTLSVerify                  bool
}

// Register adds the login and TLS flags to c. A command that connects to two servers passes a prefix for their names,
// such as "from-". Flags with a prefix have no environment variables.
func (f *TargetFlags) Register(c *cobra.Command, prefix string) {
	f.tls.Prefix = prefix
	flags := c.Flags()
	add := func(p *string, name, usage, variables string) {
		if prefix == "" {
			usage += variables
		}
		flags.StringVar(p, prefix+name, "", usage)
	}
	add(&f.login, "login", "user `name` to log in with", " [$NATSTOMP_LOGIN]")
	add(&f.passcodeFile, "passcode-file", "`file` with the password", "\n[$NATSTOMP_PASSCODE, $NATSTOMP_PASSCODE_FILE]")
	add(&f.tokenFile, "token-file", "`file` with a JWT to log in with", "\n[$NATSTOMP_TOKEN, $NATSTOMP_TOKEN_FILE]")
	f.tls.Register(c)
	flags.BoolVar(&f.skipTLSVerify, prefix+"tls-insecure", false, "do not verify the server's certificate (insecure)")
}

// Resolve determines the server and the credentials. A login or passcode given by a flag overrides the one in the URL,
// which in turn overrides the environment variables.
func (f *TargetFlags) Resolve(p cli.Process) (Target, error) {
	if f.tls.Prefix != "" {
		p.Environ = nil // One server must not receive the password for the other.
	}
	t, err := parseTarget(cmp.Or(f.URL, p.Getenv(cli.URLEnvVar), p.Getenv(KubeMQURLEnvVar), defaultURL))
	if err != nil {
		return t, err
	}
	t.VirtualHost = f.VirtualHost
	t.Login = cmp.Or(f.login, t.Login, p.Getenv("NATSTOMP_LOGIN"))
	if secret, err := f.readPasscode(p, t.Passcode == ""); err != nil {
		return t, err
	} else if secret != "" {
		t.Passcode = secret
	}
	if f.skipTLSVerify {
		_, _ = fmt.Fprintf(p.Stderr, "natstomp: WARNING: --%stls-insecure is set, so the server's certificate is not verified\n", f.tls.Prefix)
	}
	if t.TLSConfig, err = f.tls.ClientConfig(t.URL.Hostname()); err != nil {
		return t, err
	}
	t.TLSConfig.InsecureSkipVerify = f.skipTLSVerify //nolint:gosec // The user asked for it with --tls-insecure.
	return t, nil
}

// readPasscode reads the passcode or token from the file named by --passcode-file or --token-file. If neither flag is
// given and useEnv is true, readPasscode uses the environment variables instead.
func (f *TargetFlags) readPasscode(p cli.Process, useEnv bool) (string, error) {
	if f.passcodeFile != "" && f.tokenFile != "" {
		return "", fmt.Errorf("--%[1]spasscode-file and --%[1]stoken-file cannot be used together", f.tls.Prefix)
	}
	if file := cmp.Or(f.passcodeFile, f.tokenFile); file != "" {
		return cli.ReadSecret(file)
	}
	if !useEnv {
		return "", nil
	}
	for _, name := range []string{"NATSTOMP_PASSCODE", "NATSTOMP_TOKEN"} {
		if secret := p.Getenv(name); secret != "" {
			return secret, nil
		}
		if file := p.Getenv(name + "_FILE"); file != "" {
			return cli.ReadSecret(file)
		}
	}
	return "", nil
}
