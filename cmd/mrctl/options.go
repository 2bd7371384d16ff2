package main

import (
	"cmp"
	"context"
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

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const (
	addrDefault = "127.0.0.1:7071,127.0.0.1:7072,127.0.0.1:7073"
	addrEnv     = "MULTIRAFT_ADDR"
	tlsEnv      = "MULTIRAFT_TLS_" // CA, CERT, KEY and SERVER_NAME
	// unreachableTimeout is how long a command goes on when no node answers at all: a person is waiting.
	unreachableTimeout = 2 * time.Second
)

// options are the flags of every command.
type options struct {
	addrs string
	tls   tlsfiles.Paths

	tlsServerName string
	login         cliutil.Login

	timeout time.Duration
	output  string

	stdout *stdout                                                    // what OutOrStdout returns
	stderr *together                                                  // what ErrOrStderr returns
	ask    func(ctx context.Context, question string) (string, error) // who sits at the terminal, if somebody does
}

func (o *options) bind(flags *pflag.FlagSet) {
	flags.StringVar(&o.addrs, "addr", cmp.Or(os.Getenv(addrEnv), addrDefault), "comma-separated client (gRPC) addresses of one or more nodes (environment "+addrEnv+")")
	flags.StringVar(&o.tls.CA, "tls-ca", cmp.Or(os.Getenv(tlsEnv+"CA"), cliutil.NodesFile("ca.crt")), "PEM `file` with the CA certificate that signed the nodes' certificates; enables TLS (environment "+tlsEnv+"CA)")
	flags.StringVar(&o.tls.Cert, "tls-cert", cmp.Or(os.Getenv(tlsEnv+"CERT"), cliutil.NodesFile("node.crt")), "PEM `file` with the client certificate for mutual TLS (environment "+tlsEnv+"CERT)")
	flags.StringVar(&o.tls.Key, "tls-key", cmp.Or(os.Getenv(tlsEnv+"KEY"), cliutil.NodesFile("node.key")), "PEM `file` with the private key for --tls-cert (environment "+tlsEnv+"KEY)")
	flags.StringVar(&o.tlsServerName, "tls-server-name", os.Getenv(tlsEnv+"SERVER_NAME"), "host `name` that the nodes' certificates must match, instead of the host in --addr. Enables TLS; without --tls-ca, the system CAs are used (environment "+tlsEnv+"SERVER_NAME)")
	o.login.Bind(flags)
	cliutil.DurationVar(flags, &o.timeout, "timeout", 30*time.Second, "time limit for the command; the append, read, backup and restore commands time out only after this long without progress")
	flags.StringVarP(&o.output, "output", "o", "text", "output `format`: text or json")
}

func (o *options) validate() error {
	if o.output != "text" && o.output != "json" {
		return usage(fmt.Errorf("-o must be text or json, not %q", o.output))
	}
	if o.timeout <= 0 {
		return usage(errors.New("--timeout must be positive"))
	}
	return nil
}

func (o *options) open(ctx context.Context) (*client.Client, error) { return o.openTraced(ctx, nil) }

// openTraced is open with a tracer; nil = none.
func (o *options) openTraced(ctx context.Context, tracer *firstTraces) (*client.Client, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	var addrs []string
	for a := range strings.SplitSeq(o.addrs, ",") {
		addrs = append(addrs, strings.TrimSpace(a))
	}
	if err := cliutil.Paths(&o.tls.CA, &o.tls.Cert, &o.tls.Key); err != nil {
		return nil, usage(err)
	}
	secure, faults := tlsfiles.ForClient(o.tls, o.tlsServerName)
	if len(faults) > 0 {
		return nil, usage(errors.New(strings.Join(faults, "; ")))
	}
	password, err := o.password(ctx)
	if err != nil {
		return nil, err
	}
	cfg := client.Config{Addrs: addrs, TLS: secure, User: o.login.User, Password: password, UnreachableTimeout: min(unreachableTimeout, o.timeout/2), Logger: o.logger()}
	if tracer != nil {
		cfg.Tracer = tracer
	}
	c, err := client.Open(cfg)
	if err != nil {
		return nil, usage(err)
	}
	return c, nil
}

// password returns that of --user, whoever has it.
func (o *options) password(ctx context.Context) (string, error) {
	password, err := o.login.Password()
	if err != nil || password != "" || o.login.User == "" {
		return password, usage(err)
	}
	password, err = o.ask(ctx, "Password for "+o.login.User+": ")
	if errors.Is(err, errNoTerminal) {
		return "", usage(fmt.Errorf("%w for user %s: use --password-file or set MULTIRAFT_PASSWORD", err, o.login.User))
	}
	return password, err
}

// tellLogin says why a list is empty, if that is because nobody has logged in: what somebody may not know of is left out of it.
func (o *options) tellLogin(ctx context.Context, c *client.Client) {
	if o.login.User != "" || o.tls.Cert != "" {
		return
	}
	if _, err := c.ListUsers(ctx); errors.Is(err, client.NotAllowed) {
		fmt.Fprintln(o.stderr, "mrctl: the list may be incomplete because authorization is enabled and you are not authenticated; use --user and --password-file")
	}
}

// askedWhom says where the addresses come from that did not answer.
func (o *options) askedWhom(cmd *cobra.Command) string {
	switch {
	case cmd.Flags().Changed("addr"):
		return "check the node addresses that you passed with --addr"
	case os.Getenv(addrEnv) != "":
		return "check the node addresses in the environment variable " + addrEnv + ", or override them with --addr"
	}
	return "tried the default node addresses; to connect to different addresses, use --addr or set " + addrEnv
}

// logger says on stderr what the client has to say while it waits.
func (o *options) logger() *slog.Logger {
	if o.stderr == nil {
		return nil
	}
	return slog.New(spoken{o.stderr})
}

// call runs f with a client and the time limit.
func (o *options) call(cmd *cobra.Command, f func(ctx context.Context, c *client.Client) error) error {
	c, err := o.open(cmd.Context())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()
	return errors.Join(f(ctx, c), c.Close())
}

// print writes v as JSON, or calls text with a writer that aligns columns separated by tabs.
func (o *options) print(out io.Writer, v any, text func(w io.Writer)) error {
	if o.output == "json" {
		enc := json.NewEncoder(out)
		enc.SetEscapeHTML(false)
		return enc.Encode(v)
	}
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	text(w)
	return w.Flush()
}

// orEmpty makes JSON show [] rather than null.
func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// list shows ids as [1 2 3], or - for none.
func list[T any](ids []T) string {
	if len(ids) == 0 {
		return "-"
	}
	return fmt.Sprint(ids)
}
