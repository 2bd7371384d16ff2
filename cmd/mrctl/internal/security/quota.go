package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

// NewQuotaCommand returns the command "mrctl quota".
func NewQuotaCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quota",
		Short: "Limit users and client IDs",
		Long: `Limit users and client IDs, with Kafka's client quotas:

  producer_byte_rate        bytes per second produced to each node
  consumer_byte_rate        bytes per second consumed from each node
  request_percentage        request time on each node, in percent of one CPU
  controller_mutation_rate  partitions created or deleted per second

For each limit, the most specific quota applies. A user's quota precedes the default user's,
which precedes a quota for only a client ID.`,
		Example: cli.FormatExamples("mrctl quota list"),
		Args:    cobra.NoArgs,
		RunE:    cli.RequireSubcommand,
	}

	cmd.AddCommand(newQuotaListCommand(o), newQuotaSetCommand(o), newQuotaDeleteCommand(o))
	return cmd
}

// kafkaDefaultName is how Kafka's tools print the entity of a default quota.
const kafkaDefaultName = "<default>"

// entityFlags selects the clients of a quota. The global flag --user is the login, so these have
// other names.
type entityFlags struct {
	user, clientID               string
	defaultUser, defaultClientID bool
}

func (f *entityFlags) bind(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.user, "for-user", "", "select the user with this `name`")
	cmd.Flags().StringVar(&f.clientID, "for-client", "", "select this client `ID`")
	cmd.Flags().BoolVar(&f.defaultUser, "each-user", false, "select the default for each user")
	cmd.Flags().BoolVar(&f.defaultClientID, "each-client", false, "select the default for each client ID")
}

func (f *entityFlags) entity(cmd *cobra.Command) (accessspec.Entity, error) {
	e := accessspec.Entity{
		HasUser: f.user != "" || f.defaultUser, User: f.user,
		HasClientID: f.clientID != "" || f.defaultClientID, ClientID: f.clientID,
	}

	switch {
	case f.user == "" && cmd.Flags().Changed("for-user"), f.clientID == "" && cmd.Flags().Changed("for-client"):
		return e, cli.UsageError(errors.New("--for-user and --for-client must not be empty"))
	case f.user != "" && f.defaultUser, f.clientID != "" && f.defaultClientID:
		return e, cli.UsageError(errors.New("a quota is either for one name or for each, not both"))
	case f.user == kafkaDefaultName, f.clientID == kafkaDefaultName:
		return e, cli.UsageError(errors.New("to select a default quota, use --each-user or --each-client"))
	case strings.HasPrefix(f.user, "User:"):
		return e, cli.UsageError(errors.New(`--for-user takes a user name without the prefix "User:"`))
	case e == accessspec.Entity{}:
		return e, cli.UsageError(errors.New(
			"select the clients with --for-user or --each-user, with --for-client or --each-client, or with both"))
	}
	return e, cli.UsageError(e.Validate())
}

func newQuotaListCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List all quotas, or without a permission those that can apply to you",
		Example: cli.FormatExamples("mrctl quota list"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				users, err := c.ListQuotas(ctx)
				if err != nil {
					return err
				}
				if users.GetOnlyUser() != "" {
					fmt.Fprintln(cmd.ErrOrStderr(),
						"The quotas of other users are not shown without the describe permission on the cluster.")
				}

				table := accessspec.NewQuotaTable(users)
				return printQuotas(o, cmd, table, table.Entities()...)
			})
		},
	}
}

func newQuotaSetCommand(o *cli.Options) *cobra.Command {
	var flags entityFlags
	cmd := &cobra.Command{
		Use:   "set LIMIT=VALUE...",
		Short: "Set limits of a user, a client ID or both",
		Long: `Set limits of a user, a client ID or both. Other limits keep their values. The value
"unlimited" exempts the clients from a less specific quota.`,
		Example: cli.FormatExamples(
			"mrctl quota set --for-user billing producer_byte_rate=10MB request_percentage=50",
			"mrctl quota set --each-user controller_mutation_rate=10",
			"mrctl quota set --for-user billing --for-client export consumer_byte_rate=1MB",
		),
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.HasPrefix(flags.user, "Group:") {
				return cli.UsageError(errors.New(
					"a quota cannot be for a group of users; set it for each member, or use --each-user"))
			}

			values, err := parseQuotaLimits(args)
			if err != nil {
				return cli.UsageError(err)
			}
			return alterQuota(o, cmd, &flags, values)
		},
	}

	flags.bind(cmd)
	return cmd
}

// parseQuotaLimits also accepts several limits in one argument, as kafka-configs.sh does.
func parseQuotaLimits(args []string) (map[accessspec.Key]float64, error) {
	values := map[accessspec.Key]float64{}
	for pair := range strings.SplitSeq(strings.Join(args, ","), ",") {
		name, text, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, fmt.Errorf("invalid limit %q: write LIMIT=VALUE, with a point in a decimal number", pair)
		}

		k, err := flagvalue.ParseQuotaKey(name)
		if err != nil {
			return nil, err
		}
		if values[k] != 0 {
			return nil, fmt.Errorf("%s is given twice", k)
		}
		if values[k], err = flagvalue.ParseQuotaLimit(k, text); err != nil {
			return nil, fmt.Errorf("invalid %s %q: %w", k, text, err)
		}
	}
	return values, nil
}

func newQuotaDeleteCommand(o *cli.Options) *cobra.Command {
	var flags entityFlags
	cmd := &cobra.Command{
		Use:   "delete [LIMIT...]",
		Short: "Remove some or all limits of a user, a client ID or both",
		Example: cli.FormatExamples(
			"mrctl quota delete --for-user billing request_percentage",
			"mrctl quota delete --for-client export",
		),
		RunE: func(cmd *cobra.Command, args []string) error {
			values := map[accessspec.Key]float64{}
			for _, name := range args {
				k, err := flagvalue.ParseQuotaKey(name)
				if err != nil {
					return cli.UsageError(err)
				}
				values[k] = 0
			}
			return alterQuota(o, cmd, &flags, values)
		},
	}

	flags.bind(cmd)
	return cmd
}

// alterQuota changes the limits in values, or removes all limits if values is empty. It prints the result.
func alterQuota(o *cli.Options, cmd *cobra.Command, flags *entityFlags, values map[accessspec.Key]float64) error {
	e, err := flags.entity(cmd)
	if err != nil {
		return err
	}

	return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		users, err := c.ListUsers(ctx)
		if err != nil {
			return err
		}

		limits, exists := accessspec.NewQuotaTable(users)[e]
		removesAll, setsAny := len(values) == 0, false
		for k := range accessspec.QuotaKeyCount {
			if value, ok := values[k]; ok || removesAll && limits[k] != 0 {
				limits[k], values[k], setsAny = value, value, setsAny || value != 0
			}
		}
		if !exists && !setsAny {
			return fmt.Errorf("%s has no quota; to see the quotas, run: mrctl quota list", e)
		}

		if err := c.AlterQuota(ctx, accessspec.QuotaChange{Entity: e, Values: values}.ToAPI()); err != nil {
			return err
		}
		if note := accessspec.MissingUserNote("the quota", e.User, users); note != "" && e.User != "" && setsAny {
			fmt.Fprintln(o.Stderr, "mrctl: note: "+note)
		}
		return printQuotas(o, cmd, accessspec.QuotaTable{e: limits}, e)
	})
}

type quotaRow struct {
	User     *string            `json:"user,omitempty"` // empty for the default
	ClientID *string            `json:"client_id,omitempty"`
	Limits   map[string]float64 `json:"limits"`
}

func printQuotas(o *cli.Options, cmd *cobra.Command, table accessspec.QuotaTable, entities ...accessspec.Entity) error {
	rows := []quotaRow{}
	for _, e := range entities {
		user, clientID := e.Names()
		rows = append(rows, quotaRow{user, clientID, table[e].ByName()})
	}

	return o.PrintJSONOrText(cmd.OutOrStdout(), rows, func(w io.Writer) {
		fmt.Fprintln(w, "USER\tCLIENT ID\tPRODUCE\tCONSUME\tREQUEST TIME\tMUTATIONS")
		for i, e := range entities {
			fmt.Fprintf(w, "%s\t%s", formatQuotaName(rows[i].User), formatQuotaName(rows[i].ClientID))
			for k := range accessspec.QuotaKeyCount {
				text := "-"
				if limit := table[e][k]; limit != 0 {
					text = k.FormatLimit(limit)
				}
				fmt.Fprintf(w, "\t%s", text)
			}
			fmt.Fprintln(w)
		}
	})
}

func formatQuotaName(name *string) string {
	switch {
	case name == nil:
		return "-"
	case *name == "":
		return "(each)"
	}
	return usertext.Printable(*name)
}
