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
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// asAll has a user bounded as all are that have no bound of their own.
const asAll = "default"

// pace is a bound as it is shown.
type pace struct {
	Bytes uint64 `json:"bytes"` // per second; 0 = no bound
	Own   bool   `json:"own"`   // false: that of all users without one of their own
}

func (p pace) String() string {
	if p.Own || p.Bytes == 0 {
		return paceText(p.Bytes)
	}
	return paceText(p.Bytes) + " (" + asAll + ")"
}

// quota is what all clients of a user may do on each node.
type quota struct {
	Appends pace `json:"appends"`
	Reads   pace `json:"reads"`
}

// quotaOf is what holds for a user, by its own quota and that of all.
func quotaOf(own, all *multiraftv1.UserQuota) quota {
	q := quota{pace{own.GetAppendBytes(), true}, pace{own.GetReadBytes(), true}}
	if own == nil || own.GetAppendsAsAll() {
		q.Appends = pace{Bytes: all.GetAppendBytes()}
	}
	if own == nil || own.GetReadsAsAll() {
		q.Reads = pace{Bytes: all.GetReadBytes()}
	}
	return q
}

// paceUnits are decimal, as those of networks.
var paceUnits = []struct {
	suffix string
	factor uint64
}{{"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}}

// parsePace reads bytes per second.
func parsePace(s string) (uint64, error) {
	n, err := flagvalue.ParseSize(strings.TrimSuffix(s, "/s"))
	return uint64(n), err
}

// paceText writes what parsePace reads.
func paceText(bytes uint64) string {
	for _, u := range paceUnits {
		if bytes > 0 && bytes%u.factor == 0 {
			return fmt.Sprintf("%d%s/s", bytes/u.factor, u.suffix)
		}
	}
	if bytes == 0 {
		return flagvalue.Unlimited
	}
	return flagvalue.SizeText(int64(bytes)) + "/s"
}

// typedQuota is one as people type it; empty = that stays as it is.
type typedQuota struct{ appends, reads string }

// change changes a quota to what was typed.
func (t typedQuota) change(q *multiraftv1.UserQuota) error {
	return cli.Usage(errors.Join(typedPace("--append", t.appends, &q.AppendBytes, &q.AppendsAsAll), typedPace("--read", t.reads, &q.ReadBytes, &q.ReadsAsAll)))
}

func typedPace(flag, typed string, bytes *uint64, as *bool) (err error) {
	if typed == "" {
		return nil
	}
	if *as = typed == asAll; *as {
		*bytes = 0
		return nil
	}
	if *bytes, err = parsePace(typed); err != nil {
		return fmt.Errorf("invalid %s %q: %w", flag, typed, err)
	}
	return nil
}

func newUserQuota(o *cli.Options) *cobra.Command {
	var typed typedQuota
	var ofAll bool
	cmd := &cobra.Command{
		Use:   "quota NAME|--all [--append 10MB/s] [--read 10MB/s]",
		Short: "Show or change a user's produce and consume quotas",
		Long: `Show or change a user's produce and consume quotas, in bytes per second.

Each node enforces a quota separately, on the combined traffic of all the user's
clients. Clients that exceed the quota are throttled. If you omit --append or --read,
that quota is unchanged.

Use --all to show or change the default quota, which applies to each user that has no
individual quota. All unauthenticated clients share one default quota, as if they were
one user.`,
		Example: cli.Examples(
			"mrctl user quota billing",
			"mrctl user quota billing --append 10MB/s --read unlimited",
			"mrctl user quota --all --append 1MB/s",
		),
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case ofAll == (len(args) == 1):
				return cli.Usage(errors.New("user quota needs either a user name or --all"))
			case ofAll && (typed.appends == asAll || typed.reads == asAll):
				return cli.Usage(errors.New("\"" + asAll + "\" is not a valid value with --all, which changes the default quota itself; set --append or --read to a rate such as 10MB/s, or to " + flagvalue.Unlimited))
			}
			if err := typed.change(new(multiraftv1.UserQuota)); err != nil {
				return err
			}
			return applyQuota(o, cmd, strings.Join(args, ""), typed)
		},
	}
	cmd.Flags().StringVar(&typed.appends, "append", "", "produce quota: a `rate` such as 10MB/s; \""+flagvalue.Unlimited+"\" removes the limit, and \""+asAll+"\" applies the default quota")
	cmd.Flags().StringVar(&typed.reads, "read", "", "consume quota: a `rate` such as 10MB/s; \""+flagvalue.Unlimited+"\" removes the limit, and \""+asAll+"\" applies the default quota")
	cmd.Flags().BoolVar(&ofAll, "all", false, "show or change the default quota instead of one user's quota")
	return cmd
}

// quota shows a quota, after a change if one was typed. Without a name it is that of all.
func applyQuota(o *cli.Options, cmd *cobra.Command, name string, typed typedQuota) error {
	return o.Call(cmd, func(ctx context.Context, c *client.Client) error {
		users, err := c.ListUsers(ctx)
		if err != nil {
			return err
		}
		all := users.GetQuota()
		own, err := ownQuota(users, name)
		if err != nil {
			return err
		}
		if typed != (typedQuota{}) {
			if err := typed.change(own); err != nil {
				return err
			}
			if err := c.SetQuota(ctx, name, own); err != nil {
				return err
			}
		}
		q := quotaOf(own, all)
		return o.Print(cmd.OutOrStdout(), q, func(w io.Writer) { fmt.Fprintf(w, "APPENDS\tREADS\n%v\t%v\n", q.Appends, q.Reads) })
	})
}

// ownQuota is a user's quota, which may say that it is as all have it; without a name that of all.
func ownQuota(users *multiraftv1.ListUsersResponse, name string) (*multiraftv1.UserQuota, error) {
	own := users.GetQuota()
	if name != "" {
		i := slices.IndexFunc(users.GetUsers(), func(u *multiraftv1.UserSummary) bool { return u.GetName() == name })
		if i < 0 {
			return nil, fmt.Errorf("no user named %q", name)
		}
		if own = users.GetUsers()[i].GetQuota(); own == nil {
			return &multiraftv1.UserQuota{AppendsAsAll: true, ReadsAsAll: true}, nil
		}
	}
	if own == nil {
		own = new(multiraftv1.UserQuota)
	}
	return own, nil
}
