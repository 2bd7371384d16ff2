package security

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

const (
	caValidityDays   = 3650
	leafValidityDays = 365
	validityDaysMax  = 36500
	day              = 24 * time.Hour
	// anyNodeIDKeyword can be given instead of a node ID, to issue a certificate that is valid for
	// every node.
	anyNodeIDKeyword = "any"
)

// clientNamePattern restricts client names, because the name becomes part of a file name.
var clientNamePattern = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]{0,63}$`)

// NewCertCommand returns the "mrctl cert" command.
func NewCertCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Create a CA and TLS certificates for nodes and clients",
		Long: `Create a certificate authority (CA) and TLS certificates for nodes and clients.

The cert commands do not contact a cluster. They write PEM files with ECDSA P-256 keys
and never overwrite a file. The CA key, ca.key, can sign a certificate for any identity,
so do not copy it to the nodes.`,
		Example: cli.FormatExamples(
			"mrctl cert ca certs",
			"mrctl cert node certs 1 node1.example 10.0.0.1",
			"mrctl cert client certs billing",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newCertCACommand(o), newCertNodeCommand(o), newCertClientCommand(o))
	return cmd
}

func newCertCACommand(o *cli.Options) *cobra.Command {
	var days int
	cmd := &cobra.Command{
		Use:     "ca DIR",
		Short:   "Create a certificate authority in DIR/ca.crt and DIR/ca.key",
		Example: cli.FormatExamples("mrctl cert ca certs"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			until, err := certExpiryTime(o, days)
			if err != nil {
				return err
			}
			if err := os.MkdirAll(args[0], 0o700); err != nil {
				return err
			}

			_, pair, err := issue.NewAuthority(until)
			return writeCert(o, cmd, args[0], "ca", pair, until, err)
		},
	}

	bindDaysFlag(cmd, &days, caValidityDays)
	return cmd
}

func newCertNodeCommand(o *cli.Options) *cobra.Command {
	var days int
	cmd := &cobra.Command{
		Use:   "node DIR ID|any HOST...",
		Short: "Create a node certificate signed by the CA in DIR",
		Long: `Create a node certificate signed by the CA in DIR, and write it to DIR/node-ID.crt and
DIR/node-ID.key. The node uses the certificate for both client connections and
connections to other nodes.

Each HOST is a DNS name or IP address that clients or other nodes use to reach the node.
The certificate is valid only for the node with the given ID. If the node has no ID yet,
pass "any" to make the certificate valid for every node ID.`,
		Example: cli.FormatExamples(
			"mrctl cert node certs 1 node1.example 10.0.0.1",
			"mrctl cert node certs any node4.example",
		),
		Args: cobra.MinimumNArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			var id uint64
			if args[1] != anyNodeIDKeyword {
				var err error
				id, err = strconv.ParseUint(args[1], 10, 32)
				if err != nil || id == 0 || strconv.FormatUint(id, 10) != args[1] {
					return cli.UsageError(fmt.Errorf("invalid node ID %q: want a positive integer or %q",
						args[1], anyNodeIDKeyword))
				}
			}

			return issueCert(o, cmd, args[0], "node-"+args[1], days,
				func(ca *issue.Authority, until time.Time) (issue.Pair, error) { return ca.Node(id, args[2:], until) })
		},
	}

	bindDaysFlag(cmd, &days, leafValidityDays)
	return cmd
}

func newCertClientCommand(o *cli.Options) *cobra.Command {
	var days int
	cmd := &cobra.Command{
		Use:   "client DIR NAME",
		Short: "Create a client certificate signed by the CA in DIR",
		Long: `Create a client certificate for NAME signed by the CA in DIR, and write it to
DIR/client-NAME.crt and DIR/client-NAME.key.`,
		Example: cli.FormatExamples(
			"mrctl cert client certs billing",
			"mrctl cert client certs reports --days 90",
		),
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !clientNamePattern.MatchString(args[1]) {
				return cli.UsageError(fmt.Errorf("invalid client name %q: want up to 64 letters, digits, dots, "+
					"underscores or hyphens, not starting with a dot", args[1]))
			}
			return issueCert(o, cmd, args[0], "client-"+args[1], days,
				func(ca *issue.Authority, until time.Time) (issue.Pair, error) { return ca.Client(args[1], until) })
		},
	}

	bindDaysFlag(cmd, &days, leafValidityDays)
	return cmd
}

func bindDaysFlag(cmd *cobra.Command, days *int, defaultDays int) {
	cmd.Flags().IntVar(days, "days", defaultDays, "number of days that the certificate is valid")
}

// certExpiryTime validates the flags and returns the expiry time of a certificate that is valid for
// the given number of days.
func certExpiryTime(o *cli.Options, days int) (time.Time, error) {
	if err := o.Validate(); err != nil {
		return time.Time{}, err
	}
	if days < 1 || days > validityDaysMax {
		return time.Time{}, cli.UsageError(fmt.Errorf("--days must be between 1 and %d, not %d", validityDaysMax, days))
	}
	return time.Now().Add(time.Duration(days) * day), nil
}

// issueCert opens the CA in dir, calls sign to create a certificate, and writes the certificate and
// its key to dir.
func issueCert(
	o *cli.Options,
	cmd *cobra.Command,
	dir, name string,
	days int,
	sign func(*issue.Authority, time.Time) (issue.Pair, error),
) error {
	until, err := certExpiryTime(o, days)
	if err != nil {
		return err
	}

	ca, err := issue.OpenAuthority(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w; create the CA first with %s", err, usertext.Command("mrctl cert ca %s", dir))
	}
	if err != nil {
		return err
	}

	pair, err := sign(ca, until)
	return writeCert(o, cmd, dir, name, pair, until, err)
}

// writeCert writes a certificate and its key to dir and prints their paths. err is the result of
// creating the certificate. If err is not nil, writeCert returns it and writes nothing.
func writeCert(
	o *cli.Options, cmd *cobra.Command, dir, name string, pair issue.Pair, expiry time.Time, err error,
) error {
	cert := filepath.Join(dir, name+".crt")
	key := filepath.Join(dir, name+".key")
	if err == nil {
		err = pair.Write(cert, key)
	}
	if err != nil {
		return err
	}

	made := struct {
		Cert  string    `json:"cert"`
		Key   string    `json:"key"`
		Until time.Time `json:"until"`
	}{cert, key, expiry.UTC().Truncate(time.Second)}

	return o.PrintJSONOrText(cmd.OutOrStdout(), made, func(w io.Writer) {
		fmt.Fprintf(w, "%s\t%s\tvalid until %s\n", made.Cert, made.Key, made.Until.Format(time.DateOnly))
	})
}
