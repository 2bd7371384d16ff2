package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// defaultQuotaKeyword is the flag value that makes a user inherit the default quota.
const defaultQuotaKeyword = "default"

// rateLimit is the produce or consume limit of a quota.
type rateLimit struct {
	BytesPerSecond   uint64 `json:"bytes"` // 0 means unlimited
	OverridesDefault bool   `json:"own"`   // false if inherited from the default quota
}

func (p rateLimit) String() string {
	if p.OverridesDefault || p.BytesPerSecond == 0 {
		return units.FormatRate(p.BytesPerSecond)
	}
	return units.FormatRate(p.BytesPerSecond) + " (" + defaultQuotaKeyword + ")"
}

// quota limits the combined throughput of a user's clients on each node.
type quota struct {
	ProduceLimit rateLimit `json:"appends"`
	ConsumeLimit rateLimit `json:"reads"`
}

// effectiveQuota returns the quota that applies to a user, given the user's own quota and the
// default quota.
func effectiveQuota(userQuota, defaultQuota *multiraftv1.UserQuota) quota {
	q := quota{rateLimit{userQuota.GetAppendBytes(), true}, rateLimit{userQuota.GetReadBytes(), true}}
	if userQuota == nil || userQuota.GetAppendsAsAll() {
		q.ProduceLimit = rateLimit{BytesPerSecond: defaultQuota.GetAppendBytes()}
	}
	if userQuota == nil || userQuota.GetReadsAsAll() {
		q.ConsumeLimit = rateLimit{BytesPerSecond: defaultQuota.GetReadBytes()}
	}
	return q
}

// parseRate parses a rate such as "10MB/s" into bytes per second.
func parseRate(s string) (uint64, error) {
	n, err := flagvalue.ParseSize(strings.TrimSuffix(s, "/s"))
	return uint64(n), err
}

// quotaFlags holds the values of --append and --read. An empty value leaves that limit unchanged.
type quotaFlags struct{ produceRate, consumeRate string }

// applyTo parses the flags and updates q with their values.
func (t quotaFlags) applyTo(q *multiraftv1.UserQuota) error {
	return cli.UsageError(errors.Join(parseRateFlag("--append", t.produceRate, &q.AppendBytes, &q.AppendsAsAll),
		parseRateFlag("--read", t.consumeRate, &q.ReadBytes, &q.ReadsAsAll)))
}

func parseRateFlag(flag, value string, bytesPerSecond *uint64, inheritDefault *bool) (err error) {
	if value == "" {
		return nil
	}

	*inheritDefault = value == defaultQuotaKeyword
	if *inheritDefault {
		*bytesPerSecond = 0
		return nil
	}

	*bytesPerSecond, err = parseRate(value)
	if err != nil {
		return fmt.Errorf("invalid %s %q: %w", flag, value, err)
	}
	return nil
}

func newUserQuotaCommand(o *cli.Options) *cobra.Command {
	var flags quotaFlags
	var isDefault bool
	cmd := &cobra.Command{
		Use:   "quota NAME|--all [--append 10MB/s] [--read 10MB/s]",
		Short: "Show or change a user's produce and consume quotas",
		Long: `Show or change a user's produce and consume quotas, in bytes per second.

Each node enforces a quota separately, on the combined traffic of all the user's
clients. Clients that exceed the quota are throttled. If you omit --append or --read,
that quota is unchanged.

Use --all to show or change the default quota, which applies to each user that has no
individual quota. All unauthenticated clients share one default quota, as if they were
one user.

"mrctl quota" also has quotas by client ID, on request time and on topic changes.`,
		Example: cli.FormatExamples(
			"mrctl user quota billing",
			"mrctl user quota billing --append 10MB/s --read unlimited",
			"mrctl user quota --all --append 1MB/s",
		),
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case isDefault == (len(args) == 1):
				return cli.UsageError(errors.New("user quota needs either a user name or --all"))
			case isDefault && (flags.produceRate == defaultQuotaKeyword || flags.consumeRate == defaultQuotaKeyword):
				return cli.UsageError(errors.New("\"" + defaultQuotaKeyword +
					"\" is not a valid value with --all, which changes the default quota itself; " +
					"set --append or --read to a rate such as 10MB/s, or to " + flagvalue.Unlimited))
			}

			if err := flags.applyTo(new(multiraftv1.UserQuota)); err != nil {
				return err
			}
			return updateAndPrintQuota(o, cmd, strings.Join(args, ""), flags)
		},
	}

	cmd.Flags().StringVar(&flags.produceRate, "append", "",
		"produce quota: a `rate` such as 10MB/s; \""+flagvalue.Unlimited+"\" removes the limit, and \""+
			defaultQuotaKeyword+"\" applies the default quota")
	cmd.Flags().StringVar(&flags.consumeRate, "read", "",
		"consume quota: a `rate` such as 10MB/s; \""+flagvalue.Unlimited+"\" removes the limit, and \""+
			defaultQuotaKeyword+"\" applies the default quota")
	cmd.Flags().BoolVar(&isDefault, "all", false, "show or change the default quota instead of one user's quota")
	return cmd
}

// updateAndPrintQuota updates a user's quota with the values of --append and --read, if any, and
// prints the resulting quota. An empty name selects the default quota.
func updateAndPrintQuota(o *cli.Options, cmd *cobra.Command, name string, flags quotaFlags) error {
	return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		users, err := c.ListUsers(ctx)
		if err != nil {
			return err
		}

		defaults := users.GetQuota()
		own, err := storedUserQuota(users, name)
		if err != nil {
			return err
		}

		if flags != (quotaFlags{}) {
			if err := flags.applyTo(own); err != nil {
				return err
			}
			if err := c.SetQuota(ctx, name, own); err != nil {
				return err
			}
		}

		q := effectiveQuota(own, defaults)
		return o.PrintJSONOrText(cmd.OutOrStdout(), q, func(w io.Writer) {
			fmt.Fprintf(w, "APPENDS\tREADS\n%v\t%v\n", q.ProduceLimit, q.ConsumeLimit)
		})
	})
}

// storedUserQuota returns the quota stored for a user, which may inherit limits from the default
// quota. An empty name selects the default quota.
func storedUserQuota(users *multiraftv1.ListUsersResponse, name string) (*multiraftv1.UserQuota, error) {
	own := users.GetQuota()
	if name != "" {
		i := slices.IndexFunc(users.GetUsers(), func(u *multiraftv1.UserSummary) bool { return u.GetName() == name })
		if i < 0 {
			return nil, fmt.Errorf("no user named %q", name)
		}
		own = users.GetUsers()[i].GetQuota()
		if own == nil {
			return &multiraftv1.UserQuota{AppendsAsAll: true, ReadsAsAll: true}, nil
		}
	}

	if own == nil {
		own = new(multiraftv1.UserQuota)
	}
	return own, nil
}
