package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const (
	defaultAddrs = "127.0.0.1:7071,127.0.0.1:7072,127.0.0.1:7073"
	// unreachableTimeout is how long a command retries when no node is reachable. It is short
	// because mrctl is used interactively.
	unreachableTimeout = 2 * time.Second
)

// AsGivenFlag is the name of the flag that sets Options.AsGiven.
const AsGivenFlag = "as-given"

// Options holds the global flags and the output streams that all commands share.
type Options struct {
	NodeAddrs string
	tls       tlsfiles.Paths

	tlsServerName string
	Login         cliutil.LoginFlags
	loginPassword string // cached password for --user; set by LoginPassword

	// Rack is the rack whose replicas the client prefers for reads. Only "mrctl consume" sets it.
	Rack string

	Timeout      time.Duration
	OutputFormat string
	// AsGiven makes commands accept input that looks like a mistake.
	AsGiven bool

	// Stdout receives results. Commands also get it from cobra's OutOrStdout.
	Stdout *output.Stdout
	// Stderr receives progress, warnings and errors. Commands also get it from cobra's ErrOrStderr.
	Stderr io.Writer
	// RawStderr is Stderr without escaping or locking, for child processes to inherit.
	RawStderr io.Writer
	// PromptPassword reads a password from the terminal, or returns ErrNoTerminal. Tests replace
	// it.
	PromptPassword func(ctx context.Context, question string) (string, error)
	// Interactive is true if stdin, stdout and stderr are all terminals.
	Interactive bool
	// DialOptions are added to the gRPC dial options for the nodes. Tests use them to connect over
	// an in-memory network.
	DialOptions []grpc.DialOption

	Version string // mrctl version set by the linker, or empty
}

// NewOptions returns the options for one run of mrctl. BindFlags attaches the global flags to them.
func NewOptions(version string, stdout, stderr io.Writer) *Options {
	o := &Options{
		Stdout:    &output.Stdout{Writer: stdout},
		Stderr:    &lockedWriter{Writer: output.EscapingWriter{Writer: stderr}},
		RawStderr: stderr,
		Version:   version,
	}
	o.PromptPassword = o.promptTerminal
	o.Interactive = isTerminal(os.Stdin) && isTerminal(stdout) && isTerminal(stderr)
	return o
}

// BindFlags defines the global flags.
func (o *Options) BindFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.NodeAddrs, "addr", cmp.Or(os.Getenv(cliutil.AddrEnv), defaultAddrs),
		"comma-separated client (gRPC) addresses of one or more nodes (environment "+cliutil.AddrEnv+")")
	flags.StringVar(&o.tls.CA, "tls-ca", cmp.Or(os.Getenv(cliutil.TLSCAEnv), cliutil.LocalNodeTLSFile("ca.crt")),
		"PEM `file` with the CA certificate that signed the nodes' certificates; enables TLS (environment "+
			cliutil.TLSCAEnv+")")
	flags.StringVar(&o.tls.Cert, "tls-cert",
		cmp.Or(os.Getenv(cliutil.TLSCertEnv), cliutil.LocalNodeTLSFile("node.crt")),
		"PEM `file` with the client certificate for mutual TLS (environment "+cliutil.TLSCertEnv+")")
	flags.StringVar(&o.tls.Key, "tls-key", cmp.Or(os.Getenv(cliutil.TLSKeyEnv), cliutil.LocalNodeTLSFile("node.key")),
		"PEM `file` with the private key for --tls-cert (environment "+cliutil.TLSKeyEnv+")")
	flags.StringVar(&o.tlsServerName, "tls-server-name", os.Getenv(cliutil.TLSServerNameEnv),
		"host `name` that the nodes' certificates must match, instead of the host in --addr. Enables TLS; "+
			"without --tls-ca, the system CAs are used (environment "+cliutil.TLSServerNameEnv+")")
	o.Login.Bind(flags)
	cliutil.DurationVar(flags, &o.Timeout, "timeout", 30*time.Second,
		"time limit for the command; the produce, consume, copy, backup and restore commands time out only after "+
			"this long without progress")
	flags.BoolVar(&o.AsGiven, AsGivenFlag, false,
		"accept input that looks like a mistake, such as a name with typographic quotes")
	flags.StringVarP(&o.OutputFormat, "output", "o", "text", "output `format`: text or json")
}

// Validate checks --output and --timeout. OpenClient calls Validate, so only commands that open no
// client need to call it themselves.
func (o *Options) Validate() error {
	if o.OutputFormat != "text" && o.OutputFormat != "json" {
		return UsageError(fmt.Errorf("-o must be text or json, not %q", o.OutputFormat))
	}
	if o.Timeout <= 0 {
		return UsageError(errors.New("--timeout must be positive"))
	}
	return nil
}

// OpenClient returns a client for the cluster selected by the global flags. The caller closes the
// client.
func (o *Options) OpenClient(ctx context.Context) (*client.Client, error) {
	return o.OpenTracedClient(ctx, nil)
}

// OpenTracedClient is like OpenClient, but traces the client's requests with tracer, which may be
// nil.
func (o *Options) OpenTracedClient(ctx context.Context, tracer client.Tracer) (*client.Client, error) {
	cfg, err := o.AnonymousClientConfig()
	if err != nil {
		return nil, err
	}

	cfg.User, cfg.Tracer = o.Login.User, tracer
	cfg.Password, err = o.resolvePassword(ctx)
	if err != nil {
		return nil, err
	}

	cfg.Token, err = o.Login.TokenSource()
	if err != nil {
		return nil, UsageError(err)
	}
	if err := o.useSavedLogin(ctx, &cfg); err != nil {
		return nil, err
	}

	c, err := client.OpenInRack(cfg, o.Rack)
	if err != nil {
		return nil, UsageError(err)
	}
	return c, nil
}

// AnonymousClientConfig returns the configuration that the global flags select, without a password or token.
func (o *Options) AnonymousClientConfig() (client.Config, error) {
	if err := o.Validate(); err != nil {
		return client.Config{}, err
	}

	tlsConfig, err := o.TLSConfig()
	if err != nil {
		return client.Config{}, err
	}

	clientID, err := client.WithClientID("mrctl")
	return client.Config{
		Addrs:              o.addrs(),
		TLS:                tlsConfig,
		UnreachableTimeout: min(unreachableTimeout, o.Timeout/2),
		Logger:             o.newClientLogger(),
		DialOptions:        append([]grpc.DialOption{clientID}, o.DialOptions...),
	}, err
}

func (o *Options) addrs() (addrs []string) {
	for a := range strings.SplitSeq(o.NodeAddrs, ",") {
		addrs = append(addrs, strings.TrimSpace(a))
	}
	return addrs
}

// TLSConfig returns the configuration that the TLS flags select, or nil for plaintext.
func (o *Options) TLSConfig() (*tls.Config, error) {
	if err := cliutil.ExpandHomeInPaths(&o.tls.CA, &o.tls.Cert, &o.tls.Key); err != nil {
		return nil, UsageError(err)
	}

	tlsConfig, problems := tlsfiles.ForClient(o.tls, o.tlsServerName)
	if len(problems) > 0 {
		return nil, UsageError(errors.New(strings.Join(problems, "; ")))
	}
	return tlsConfig, nil
}

// LoginPassword returns the password for --user, or "" if there is no user. It caches the password,
// so that opening another client does not prompt the user or read --password-file (possibly a pipe)
// again.
func (o *Options) LoginPassword(ctx context.Context) (password string, err error) {
	o.loginPassword, err = o.resolvePassword(ctx)
	return o.loginPassword, err
}

// resolvePassword returns the password for --user. It prompts for the password if neither
// --password-file nor the environment provides one.
func (o *Options) resolvePassword(ctx context.Context) (string, error) {
	if o.loginPassword != "" {
		return o.loginPassword, nil
	}

	// With both --user and --token-file, the caller reports the conflict, so a prompt would be in vain.
	password, err := o.Login.Password()
	if err != nil || password != "" || o.Login.User == "" || o.Login.TokenFile != "" {
		return password, UsageError(err)
	}

	password, err = o.PromptPassword(ctx, "Password for "+o.Login.User+": ")
	if errors.Is(err, ErrNoTerminal) {
		return "", UsageError(fmt.Errorf("%w for user %s: use --password-file or set MULTIRAFT_PASSWORD",
			err, o.Login.User))
	}
	return password, err
}

// WarnIfAnonymous prints a warning if authorization is enabled and mrctl has no credentials. List
// commands call it when the result is empty, because the cluster hides resources that the client
// may not see.
func (o *Options) WarnIfAnonymous(ctx context.Context, c *client.Client) {
	// OpenClient has already reported any error of SavedLogin.
	if saved, _, _ := o.SavedLogin(); saved != nil || o.HasCredentialFlags() {
		return
	}
	if _, err := c.ListUsers(ctx); errors.Is(err, client.NotAllowed) {
		fmt.Fprintln(o.Stderr, "mrctl: the list may be incomplete because authorization is enabled and you are not "+
			"authenticated; use --user and --password-file")
	}
}

// ClusterUnreachableHint returns the advice to print when no node is reachable. The advice names
// where the node addresses came from: --addr, the environment or the default.
func (o *Options) ClusterUnreachableHint(cmd *cobra.Command) string {
	switch {
	case cmd.Flags().Changed("addr"):
		return "check the node addresses that you passed with --addr"
	case os.Getenv(cliutil.AddrEnv) != "":
		return "check the node addresses in the environment variable " + cliutil.AddrEnv +
			", or override them with --addr"
	}
	return "tried the default node addresses; to connect to different addresses, use --addr or set " + cliutil.AddrEnv
}

// newClientLogger returns a logger that prints the client's messages, such as retry warnings, to
// stderr.
func (o *Options) newClientLogger() *slog.Logger {
	if o.Stderr == nil {
		return nil
	}
	return slog.New(plainLogHandler{o.Stderr})
}

// WithClient opens a client, calls f with a context that expires after --timeout, and closes the
// client.
func (o *Options) WithClient(cmd *cobra.Command, f func(ctx context.Context, c *client.Client) error) error {
	c, err := o.OpenClient(cmd.Context())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), o.Timeout)
	defer cancel()
	return errors.Join(f(ctx, c), c.Close())
}

// PrintJSONOrText writes a command's result to out. With -o json, it encodes jsonValue. Otherwise
// it calls writeText with a writer that aligns tab-separated columns and escapes control
// characters.
func (o *Options) PrintJSONOrText(out io.Writer, jsonValue any, writeText func(w io.Writer)) error {
	if o.OutputFormat == "json" {
		enc := json.NewEncoder(out)
		enc.SetEscapeHTML(false)
		return enc.Encode(jsonValue)
	}
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	writeText(output.EscapingWriter{Writer: w})
	return w.Flush()
}
